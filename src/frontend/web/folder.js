/*
 * folder.js
 *    The page of a folder in the view Keys: its size, who has changed it, and its deletion.
 */
import {query, user} from './api.js';
import {confirmChange} from './change.js';
import {el, link, put} from './dom.js';
import {bytesOf, directoriesOf, keyRange, prefixRange, rangeCondition, rangeText, textOf} from './keyrange.js';
import {restoreTo, undo} from './restore.js';
import {
	author, badge, button, checkbox, count, empty, facts, keyName, muted, notice, panel, plural, queryPanel, section,
	size, table, time, timestamp,
} from './widgets.js';

const PAGE_REVISIONS = 20;
const PREVIEW_KEYS = 8;

/* path: the prefix, '' for all keys.  mayWrite(range): whether to offer changes. */
export function folderPage(path, mayWrite, signal) {
	const range = prefixRange(path);
	const actions = el('div.actions');
	const sql = `${totalsSql(range)};\nSELECT 1 FROM history WHERE ${rangeCondition(range)} LIMIT 1`;

	/* mayWrite() applies only to keys that the user sees, and any folder can be named in the address */
	function render([[{n, bytes, at}], versions]) {
		put(actions, path !== '' && versions.length > 0 && mayWrite(range) &&
			[button('Restore…', () => restoreTo(range)), n > 0 && button('Delete…', () => remove(path))]);
		return facts([user.isAdmin ? 'Keys' : 'Keys that you may read', count(n)],
			['Total value size', size(bytes ?? 0)],
			['Newest value', time(at, n > 0 ? 'not recorded' : 'none')]);
	}

	return [
		el('header.heading', el('h2.key', path === '' ? 'Overview' : keyName(path)), actions),
		panel({load: () => query(sql, {signal}), render, signal}),
		changeSection(range, mayWrite, signal),
	];
}

/* One row that sums up the current keys of the range. */
function totalsSql(range) {
	return `SELECT count(*) AS n, sum(size) AS bytes, max(at) AS at, max(mod_revision) AS revision,
  count(*) FILTER (WHERE lease <> 0) AS leased
FROM keys WHERE ${rangeCondition(range)}`;
}

/* ---- changes ---- */

/*
 * One row for each of the last revisions.  The subquery keeps the others out of
 * the sort, and "+ 0" keeps SQLite from scanning the range once for each revision.
 */
function changesSql(range, onlyDeletions, limit) {
	const rows = `history WHERE ${rangeCondition(range)}`;

	return `SELECT revision, at, username, author_kind, count(*) AS n, count(*) FILTER (WHERE deleted) AS deletions,
  min(key) AS first_key, max(key) AS last_key, compacted
FROM ${rows} AND revision + 0 IN (
  SELECT DISTINCT revision FROM ${rows}${onlyDeletions ? ' AND deleted' : ''}
  ORDER BY revision DESC LIMIT ${limit})
GROUP BY revision, at, username, author_kind, compacted ORDER BY revision DESC`;
}

/* The latest revisions that changed the range, each with a button that undoes it. */
function changeSection(range, mayWrite, signal) {
	const place = el('div');
	const onlyDeletions = checkbox('Only deletions', {onchange: () => load(PAGE_REVISIONS)});
	const mayUndo = row => [row.first_key, row.last_key].every(key => mayWrite(keyRange(bytesOf(key))));
	let lifetime;

	function load(limit) {
		const render = rows => [
			table([
				['Change', changeText],
				['When', row => timestamp(row.at), 'tight'],
				['Who', row => [author(row), el('small.tight', `revision ${count(row.revision)}`)], 'who'],
				['', row => row.compacted ? muted('compacted') :
					mayUndo(row) && button('Undo…', () => undo(row.revision), 'quiet'), 'actions'],
			], rows, empty('No changes', 'The history goes back to the last compaction.')),
			rows.length === limit && el('p.small', button('Show older changes', () => load(5 * limit), 'quiet')),
		];

		lifetime?.abort();
		lifetime = new AbortController();
		put(place, queryPanel({
			sql: changesSql(range, onlyDeletions.control.checked, limit),
			signal: AbortSignal.any([signal, lifetime.signal]),
			render,
		}));
	}

	load(PAGE_REVISIONS);
	return section('Recent changes', place, onlyDeletions);
}

/* What a revision did, with a link to its key or to the folder that contains all of its keys. */
function changeText({n, deletions, first_key: firstKey, last_key: lastKey}) {
	const [first, last] = [firstKey, lastKey].map(bytesOf);
	const path = first === last ? first : directoriesOf(first).findLast(folder => last.startsWith(folder));
	const target = {[first === last ? 'key' : 'folder']: path && textOf(path), ...deletions > 0 && {deleted: 1}};

	return [
		path ? link('keys', target, keyName(path)) : muted('several folders'),
		el('small', deletions > 0 && [badge('warning', `${plural(deletions, 'key')} deleted`), ' '],
			n - deletions > 0 && `${plural(n - deletions, 'key')} written`),
	];
}

/* ---- deletion ---- */

/* The totals are read first, so IF REVISION refuses any write that they do not include. */
async function remove(path) {
	const range = prefixRange(path);
	const preview = el('div');
	let revision;

	async function look() {
		const [[totals], keys] = await query(`${totalsSql(range)};
SELECT key, size, at FROM keys WHERE ${rangeCondition(range)} ORDER BY key LIMIT ${PREVIEW_KEYS}`);

		revision = totals.revision;
		put(preview, revision === null ? notice('info', 'The folder is empty now.') : [
			notice('warning', el('strong', `This deletes ${plural(totals.n, 'key')} (${size(totals.bytes)}). `),
				'You can undo it until the next compaction',
				totals.leased > 0 &&
					`, but for ${plural(totals.leased, 'key')} with a lease, only until that lease expires`,
				'. ',
				'If a key is written after this preview, nothing is deleted.'),
			table([
				['Key', row => keyName(bytesOf(row.key))],
				['Size', row => size(row.size), 'number'],
				['Last changed', row => time(row.at, 'not recorded'), 'tight'],
			], keys),
			totals.n > keys.length && el('small', `and ${count(totals.n - keys.length)} more`),
		]);
	}

	await look();
	confirmChange({
		title: ['Delete the folder ', keyName(path)],
		text: preview,
		make: () => revision && {sql: `DELETE ${rangeText(range)} IF REVISION ${BigInt(revision)}`},
		verb: 'Delete',
		isRemoval: true,
		advise: (error, update) => error.sqlstate === '40001' && [
			el('p', 'The folder has changed since the preview, so nothing was deleted.'),
			el('p', button('Preview again', () => look().then(update))),
		],
	});
}
