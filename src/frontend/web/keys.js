/*
 * keys.js
 *    The view Keys: the tree of what the user may read, and one key with its history.
 *
 * No value is read before the user asks for it.  The query for a value names its
 * key, so the audit has that key.  A change has IF REVISION with the revision
 * that the user has seen.
 */
import {query} from './api.js';
import {confirmChange} from './change.js';
import {differences} from './diff.js';
import {address, el, hasHidden, link, multiline, put} from './dom.js';
import {bytesOf, decoded, hexOf, quote, quoteKey, textOf, utf8Of} from './keyrange.js';
import {TREE_SQL, arrowKeys, branchButton, indented, leafLabel, treeOf} from './tree.js';
import {
	badge, button, count, dialog, empty, facts, field, heading, literal, muted, panel, queryPanel, section,
	size, source, table, textInput,
} from './widgets.js';

const HISTORY_ROWS = 100;
const KEY_SQL = `SELECT create_revision, mod_revision, version, lease FROM keys WHERE key = $1;
SELECT revision, change, version FROM history WHERE key = $1
ORDER BY revision DESC LIMIT ${HISTORY_ROWS + 1}`;
const VALUE_SQL = 'SELECT value, mod_revision FROM keys WHERE key = $1';
const VERSIONS_SQL = `SELECT revision, value FROM history WHERE key = $1 AND revision <= $2
ORDER BY revision DESC LIMIT 2`;

export function show(parameters, signal) {
	const prefix = parameters.get('prefix') ?? '';
	const root = treeOf(bytesOf(prefix));
	const list = el('ul.tree', {'aria-label': 'Keys'});
	const replace = arrowKeys(list, 'li');
	const detail = el('div.detail');
	const search = textInput({type: 'search', value: prefix, placeholder: 'Prefix', 'aria-label': 'Prefix'});
	let chosen = parameters.has('key') ? bytesOf(parameters.get('key')) : null;
	let detailLifetime;

	async function load() {
		await root.reload(signal);
		await reveal(root, chosen ?? '', signal);
		draw();
		return root.children.size > 0;
	}

	function draw() {
		replace([...root.visible()].map(item =>
			el('li', item.more || item.isDirectory ? branchButton(item, signal, draw) :
				item.isKey ? keyLink(item) : leafLabel(item))));
	}

	/* the address changes, but the tree stays as it is opened */
	function keyLink(node) {
		const anchor = link('keys', {...prefix && {prefix}, key: textOf(node.path)},
			node.name === '' ? muted('(the prefix itself)') : literal(node.name));

		anchor.className = 'node leaf';
		anchor.setAttribute('aria-current', node.path === chosen);
		anchor.addEventListener('click', event => {
			if (event.ctrlKey || event.metaKey || event.shiftKey)
				return;
			event.preventDefault();
			history.pushState(null, '', anchor.href);
			chosen = node.path;
			draw();
			showChosen();
			detail.scrollIntoView({block: 'nearest'});
		});
		return indented(anchor, node);
	}

	function showChosen() {
		detailLifetime?.abort();
		detailLifetime = new AbortController();
		put(detail, chosen === null ?
			el('section.card', empty('No key is chosen', 'Values are read only when you ask for them.')) :
			keyPage(chosen, AbortSignal.any([signal, detailLifetime.signal])));
	}

	function onsubmit(event) {
		event.preventDefault();
		location.hash = address('keys', search.value ? {prefix: search.value} : {});
	}

	showChosen();
	return [
		heading('Keys', 'Only the keys that you may read.', el('form', {onsubmit, role: 'search'}, search),
			button('New key…', () => create(prefix), 'primary')),
		el('div.split', el('section.card', panel({load, signal, render: hasKeys => hasKeys ? list :
			empty('No keys', prefix ? 'You may read no key with this prefix.' : 'There is no key that you may read.'),
		}), source(TREE_SQL)), detail),
	];
}

/* Open the directories that have the key, as far as they are read. */
async function reveal(node, key, signal) {
	const child = [...node.children.values()].find(({isDirectory, path}) => isDirectory && key.startsWith(path));

	if (child !== undefined) {
		await child.open(signal);
		await reveal(child, key, signal);
	}
}

/* ---- one key ---- */

function keyPage(key, signal) {
	const parameters = [textOf(key)];

	function render([row], versions) {
		if (row === undefined && versions.length === 0)
			return el('section.card', empty('No such key', 'The key does not exist, or you may not read it.'));
		return [
			row && facts(['Revision', count(row.mod_revision)], ['Created at', count(row.create_revision)],
				['Version', count(row.version)], ['Lease', leaseText(row.lease)]),
			row && valueSection(key, row.mod_revision, signal),
			section('History', [table([
				['Revision', version => count(version.revision)],
				['Change', version => version.change === 'delete' ? badge('warning', 'deleted') :
					version.version === '1' ? 'created' : `version ${count(version.version)}`],
				['', version => button('Differences', () => compare(key, version.revision)), 'actions'],
			], versions.slice(0, HISTORY_ROWS)),
			versions.length > HISTORY_ROWS && el('p.muted.small', `The last ${HISTORY_ROWS} changes are shown.`)]),
		];
	}

	return [el('h2.key', literal(textOf(key))), queryPanel({sql: KEY_SQL, parameters, signal, render})];
}

/* as etcdctl writes it */
function leaseText(id) {
	return id === '0' ? muted('none') : literal(BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, '0'));
}

async function read(key, signal) {
	const [[row]] = await query(VALUE_SQL, {parameters: [textOf(key)], signal});

	if (row === undefined)
		throw new Error('the key is gone');
	return {value: bytesOf(row.value), revision: row.mod_revision};
}

function valueSection(key, revision, signal) {
	const place = el('div.padded');

	async function showValue() {
		const found = await read(key, signal);

		revision = found.revision;
		put(place, el('pre.value', {tabindex: 0}, multiline(readable(found.value))),
			el('p.muted.small', `${size(found.value.length)} at revision ${count(revision)} `,
				button('Read again', showValue, 'quiet'), button('Hide', hide, 'quiet')));
		place.firstChild.focus();
	}

	function hide() {
		put(place, button('Show value', showValue, '', {title: VALUE_SQL}));
	}

	hide();
	return section('Value', place, button('Edit…', async () => edit(key, await read(key, signal))),
		button('Delete…', () => remove(key, revision)));
}

/* Text as it is; other bytes as lines of hexadecimal digits. */
function readable(bytes) {
	return decoded(bytes) ?? hexOf(bytes).slice(2).replace(/../g, '$& ').replace(/.{48}/g, '$&\n');
}

function compare(key, revision) {
	dialog(`The change at revision ${count(revision)}`, (close, signal) => el('div.body', queryPanel({
		sql: VERSIONS_SQL, parameters: [textOf(key), revision], signal,
		render([after, before]) {
			const text = version => readable(bytesOf(version?.value ?? ''));

			if (after?.revision !== revision)
				return empty('This change is compacted');
			return [
				el('p.muted', before ? `Compared with revision ${count(before.revision)}.` :
					'No earlier version is kept.'),
				differences(text(before), text(after)),
			];
		},
	})), 'wide');
}

/* ---- changes ---- */

/*
 * Fields for a value, and constant() for the statement.  A textarea would turn
 * CR into LF, so a value with hidden characters is edited as digits.
 */
function valueEditor(bytes, attributes) {
	const text = decoded(bytes);
	const isHex = text === null || hasHidden(text.replace(/[\n\t]/g, ''));
	const input = el('textarea', {
		rows: 8, spellcheck: 'false', value: isHex ? hexOf(bytes).slice(2) : text, ...attributes});

	function constant() {
		const digits = input.value.replace(/\s/g, '');

		if (!isHex)
			return quote(textOf(utf8Of(input.value)));
		if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits))
			throw new Error('the value must be pairs of hexadecimal digits');
		return quote('\\x' + digits);
	}

	return {field: field(isHex ? 'Value, in hexadecimal digits' : 'Value', input), constant};
}

function edit(key, {value, revision}) {
	const editor = valueEditor(value, {autofocus: true});

	/* the user's text stays; it may be saved once the other change has been seen */
	function advise(error, update) {
		const place = el('div');

		async function showOther() {
			const other = await read(key);

			put(place, differences(readable(value), readable(other.value)),
				el('p', button(`Keep my text, and replace revision ${count(other.revision)}`, () => {
					({value, revision} = other);
					update();
				})));
		}

		return error.sqlstate === '40001' ? put(place, el('p', button('Show the other change', showOther))) :
			adviseOnWrite(error);
	}

	confirmChange({
		title: ['Edit ', literal(textOf(key))],
		text: 'The change fails if the key has changed since you opened this dialog.',
		fields: [editor.field],
		make: () => ({sql: `PUT ${quoteKey(key)} ${editor.constant()} IF REVISION ${BigInt(revision)}`}),
		verb: 'Save',
		advise,
	});
}

function create(prefix) {
	const key = textInput({value: prefix, autofocus: true});
	const editor = valueEditor('');

	confirmChange({
		title: 'New key',
		fields: [field('Key', key), editor.field],
		make: () => key.value ? {sql: `PUT ${quoteKey(bytesOf(key.value))} ${editor.constant()} IF REVISION 0`} : null,
		verb: 'Create',
		advise: adviseOnWrite,
		onDone: () => location.hash = address('keys', {key: key.value}),
	});
}

function remove(key, revision) {
	confirmChange({
		title: ['Delete ', literal(textOf(key))],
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
