/*
 * key.js
 *    The page of one key in the view Keys: its value, its history, and its changes.
 *
 * No value is read before the user asks for it.  The query for a value names its
 * key, so the audit has that key.  A change has IF REVISION with the revision
 * that the user has seen.
 */
import {query} from './api.js';
import {confirmChange} from './change.js';
import {differences} from './diff.js';
import {address, el, put} from './dom.js';
import {bytesOf, keyRange, quoteKey, textOf} from './keyrange.js';
import {leaseLink} from './leases.js';
import {restoreTo} from './restore.js';
import {readable, valueBox, valueEditor} from './value.js';
import {
	author, badge, button, count, dialog, empty, facts, field, keyName, notice, queryPanel, section, size,
	table, textInput, time, timestamp,
} from './widgets.js';

const HISTORY_ROWS = 100;
const KEY_SQL = `SELECT create_revision, mod_revision, version, lease, size, at, username, author_kind
FROM keys WHERE key = $1;
SELECT revision, deleted, compacted, version, at, username, author_kind FROM history WHERE key = $1
ORDER BY revision DESC LIMIT ${HISTORY_ROWS + 1}`;
const VALUE_SQL = 'SELECT value, mod_revision FROM keys WHERE key = $1';
const VERSIONS_SQL = `SELECT revision, value FROM history WHERE key = $1 AND revision <= $2
ORDER BY revision DESC LIMIT 2`;

/* mayWrite(range): whether to offer changes. */
export function keyPage(key, mayWrite, signal) {
	function render([row], versions) {
		const isWritable = mayWrite(keyRange(key));
		/* a compacted revision cannot be read, but its value lasted until the next change */
		const revisionOf = version => version.compacted ? String(BigInt(versions.at(-2).revision) - 1n) : version.revision;
		const restoreButton = (version, kind) => isWritable && version && !version.deleted &&
			button('Restore…', () => restoreTo(keyRange(key), revisionOf(version)), kind);

		if (row === undefined && versions.length === 0)
			return el('section.card', empty('No such key', 'The key does not exist, or you may not read it.'));
		return [
			row ? [keyFacts(row), valueSection(key, row.mod_revision, isWritable, signal)] :
				el('div.banners', notice('warning', 'This key was deleted',
					versions[0].at && [' ', time(versions[0].at), ' by ', author(versions[0])], '. ',
					restoreButton(versions[1], 'primary'))),
			section('History', [table([
				['Change', version => [changeText(version), el('small', `revision ${count(version.revision)}`)],
					'tight'],
				['When', version => timestamp(version.at), 'tight'],
				['Who', author],
				['', version => [version !== versions[0] && restoreButton(version, 'quiet'),
					button('Differences', () => compare(key, version.revision), 'quiet')], 'actions'],
			], versions.slice(0, HISTORY_ROWS)),
			versions.length > HISTORY_ROWS && el('p.muted.small', `The last ${HISTORY_ROWS} changes are shown.`)]),
		];
	}

	return [el('h2.key', keyName(key)), queryPanel({sql: KEY_SQL, parameters: [textOf(key)], signal, render})];
}

function keyFacts(row) {
	return facts(
		['Last changed', [time(row.at, 'not recorded'), row.at && el('small', 'by ', author(row))]],
		['Version', [count(row.version), el('small', `created at revision ${count(row.create_revision)}`)]],
		['Size', [size(row.size),
			el('small', row.lease === '0' ? 'no lease' : ['lease ', leaseLink(row.lease)])]]);
}

function changeText({deleted: isDeletion, version}) {
	return isDeletion ? badge('warning', 'deleted') : version === '1' ? 'created' : `version ${count(version)}`;
}

async function read(key, signal) {
	const [[row]] = await query(VALUE_SQL, {parameters: [textOf(key)], signal});

	if (row === undefined)
		throw new Error('the key no longer exists');
	return {value: bytesOf(row.value), revision: row.mod_revision};
}

function valueSection(key, revision, isWritable, signal) {
	const place = el('div.padded');

	async function showValue() {
		const found = await read(key, signal);
		const shown = readable(found.value);

		revision = found.revision;
		put(place, valueBox(shown),
			el('p.muted.small', `${size(found.value.length)}, ${shown.kind}, at revision ${count(revision)} `,
				button('Read again', showValue, 'quiet'), button('Hide', hide, 'quiet')));
		place.firstChild.focus();
	}

	function hide() {
		put(place, button('Show value', showValue, '', {title: VALUE_SQL}));
	}

	hide();
	return section('Value', place, isWritable && [
		button('Edit…', async () => edit(key, await read(key, signal))),
		button('Delete…', () => remove(key, revision)),
	]);
}

function compare(key, revision) {
	dialog(`The change at revision ${count(revision)}`, (close, signal) => el('div.body', queryPanel({
		sql: VERSIONS_SQL, parameters: [textOf(key), revision], signal,
		render([after, before]) {
			if (after?.revision !== revision)
				return empty('This change has been compacted');
			return [
				el('p.muted', before ? `Compared with revision ${count(before.revision)}.` :
					'No earlier version is kept.'),
				valueDifferences(bytesOf(before?.value ?? ''), bytesOf(after.value ?? '')),
			];
		},
	})), 'wide');
}

/* Indentation can make two different values look the same. */
function valueDifferences(before, after) {
	const [a, b] = [before, after].map(readable);

	return before !== after && a.text === b.text && a.kind === 'JSON' ?
		el('p', 'Only the whitespace in the JSON differs.') : differences(a.text, b.text);
}

/* ---- changes ---- */

function edit(key, {value, revision}) {
	const editor = valueEditor(value, {autofocus: true});

	/* the user's text stays; it may be saved once the other change has been seen */
	function advise(error, update) {
		const place = el('div');

		async function showOther() {
			const other = await read(key);

			put(place, valueDifferences(value, other.value),
				el('p', button(`Keep my text, and replace revision ${count(other.revision)}`, () => {
					({value, revision} = other);
					update();
				})));
		}

		return error.sqlstate === '40001' ? put(place, el('p', button('Show the other change', showOther))) :
			adviseOnWrite(error);
	}

	confirmChange({
		title: ['Edit ', keyName(key)],
		text: 'The change fails if the key has changed since you opened this dialog.',
		fields: [editor.fields],
		make: () => ({sql: `PUT ${quoteKey(key)} ${editor.constant()} IF REVISION ${BigInt(revision)}`}),
		verb: 'Save',
		advise,
	});
}

/* prefix: the text with which the name begins. */
export function createKey(prefix) {
	const key = textInput({value: prefix, autofocus: true});
	const editor = valueEditor('');

	confirmChange({
		title: 'New key',
		fields: [field('Key', key), editor.fields],
		make: () => key.value ? {sql: `PUT ${quoteKey(bytesOf(key.value))} ${editor.constant()} IF REVISION 0`} : null,
		verb: 'Create',
		advise: adviseOnWrite,
		onDone: () => location.hash = address('keys', {key: key.value}),
	});
}

function remove(key, revision) {
	confirmChange({
		title: ['Delete ', keyName(key)],
		text: 'Earlier values stay in the history until the next compaction.',
		make: () => ({sql: `DELETE ${quoteKey(key)} IF REVISION ${BigInt(revision)}`}),
		verb: 'Delete',
		advise: adviseOnWrite,
		isRemoval: true,
	});
}

function adviseOnWrite(error) {
	return error.sqlstate === '42501' && el('p', 'You need the permissions READ and WRITE on this key.');
}
