/*
 * keys.js
 *    The view Keys: the tree of what the user may read, beside a key, a folder or a search.
 *
 * The parameters `prefix` and `deleted` say what the tree contains.  One of `key`,
 * `folder` and `search` says what is shown beside it.
 */
import {query} from './api.js';
import {address, el, link, put} from './dom.js';
import {folderPage} from './folder.js';
import {createKey, keyPage} from './key.js';
import {bytesOf, decoded, hexOf, quote, rangeCondition, textOf, utf8Of} from './keyrange.js';
import {writeCheck} from './permissions.js';
import {TREE_SQL, arrowKeys, branchButton, indented, leafLabel, treeOf} from './tree.js';
import {
	author, badge, button, checkbox, count, empty, heading, keyName, muted, panel, plural, queryPanel, section, size,
	source, table, textInput, time,
} from './widgets.js';

const SEARCH_ROWS = 200;
/* a regular expression on a very long key would fail the whole search */
const REGEXP_CHARACTERS = 2000;
/* so many rows of the tree are counted by one query */
const COUNT_BATCH = 100;

export function show(parameters, signal) {
	const prefix = parameters.get('prefix') ?? '';
	const hasDeleted = parameters.has('deleted');
	const scope = {...prefix && {prefix}, ...hasDeleted && {deleted: 1}};
	const root = treeOf(bytesOf(prefix), hasDeleted ? 'history' : 'keys');
	const list = el('ul.tree', {'aria-label': 'Keys'});
	const replace = arrowKeys(list, 'li');
	const detail = el('div.detail');
	const search = textInput({
		type: 'search', value: parameters.get('search') ?? '',
		placeholder: 'Search names', 'aria-label': 'Search names',
	});
	const create = button('New key…', () => createKey(kind === 'folder' ? chosen : prefix), 'primary', {hidden: true});
	let kind = ['key', 'search'].find(name => parameters.has(name)) ?? 'folder';
	let chosen = parameters.get(kind) ?? prefix;
	let labels, mayWrite, detailLifetime;

	async function load() {
		[mayWrite] = await Promise.all([writeCheck(signal), root.reload(signal)]);
		await reveal(root, kind === 'search' ? '' : bytesOf(chosen), signal);
		create.hidden = !mayWrite();
		labels = new Map();
		draw();
		if (detailLifetime === undefined) {
			showChosen();
			requestAnimationFrame(() => list.querySelector('[aria-current=true]')?.scrollIntoView({block: 'nearest'}));
		}
		return root.children.size > 0;
	}

	function draw() {
		const items = [...root.visible()];

		countKeys(items.filter(item => !item.more && (item.isDirectory || hasDeleted)), labels, signal);
		replace(items.map(item => el('li', item.more ? branchButton(item, signal, draw) : nodeElement(item))));
	}

	function nodeElement(node) {
		const isChosen = kind === (node.isDirectory ? 'folder' : 'key') && node.path === bytesOf(chosen);
		const element = node.isDirectory ? branchButton(node, signal, () => chooseFolder(node, isChosen)) :
			node.isKey ? keyLink(node) : leafLabel(node);

		element.setAttribute('aria-current', isChosen);
		element.append(labels.get(node.id) ?? '');
		return element;
	}

	/* only a click on the folder that is already chosen closes it */
	function chooseFolder(node, wasChosen) {
		node.isOpen ||= !wasChosen;
		if (wasChosen)
			draw();
		else
			choose('folder', textOf(node.path));
	}

	function keyLink(node) {
		const anchor = link('keys', {...scope, key: textOf(node.path)},
			node.name === '' ? muted('(the prefix itself)') : keyName(node.name));

		anchor.className = 'node leaf';
		anchor.addEventListener('click', event => {
			if (event.ctrlKey || event.metaKey || event.shiftKey)
				return;
			event.preventDefault();
			choose('key', textOf(node.path));
			detail.firstChild.scrollIntoView({block: 'nearest'});
		});
		return indented(anchor, node);
	}

	/* the address changes, but the tree stays as it is opened */
	function choose(...choice) {
		[kind, chosen] = choice;
		history.pushState(null, '', address('keys', {...scope, [kind]: chosen}));
		draw();
		showChosen();
	}

	function showChosen() {
		detailLifetime?.abort();
		detailLifetime = new AbortController();
		const own = AbortSignal.any([signal, detailLifetime.signal]);

		put(detail, kind === 'search' ? searchPage(chosen, root.range, scope, own) :
			(kind === 'key' ? keyPage : folderPage)(bytesOf(chosen), range => mayWrite(range), own));
	}

	function onsubmit(event) {
		event.preventDefault();
		location.hash = address('keys', {...scope, ...search.value && {search: search.value}});
	}

	function onchange() {
		location.hash = address('keys', {...prefix && {prefix}, ...!hasDeleted && {deleted: 1}, [kind]: chosen});
	}

	return [
		heading('Keys', prefix ? ['Keys that begin with ', keyName(root.path), '. ', link('keys', {}, 'Show all')] :
			'Only the keys that you may read.',
			checkbox('Show deleted keys', {checked: hasDeleted, onchange}),
			el('form', {onsubmit, role: 'search'}, search), create),
		el('div.split', el('section.card', panel({load, signal, render: hasKeys => hasKeys ? list :
			empty('No keys', prefix ? 'There is no key with this prefix that you may read.' : 'There is no key that you may read.'),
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

/*
 * Give each node that has none an element in `labels`, and fill these with the
 * number and size of its keys.  That needs a scan, so the tree does not wait.
 */
async function countKeys(nodes, labels, signal) {
	const missing = nodes.filter(node => !labels.has(node.id));

	for (const node of missing)
		labels.set(node.id, el('span.total', {'aria-busy': 'true'}));
	while (missing.length > 0) {
		const batch = missing.splice(0, COUNT_BATCH);
		const sql = batch.map(({range}) =>
			`SELECT count(*) AS n, sum(size) AS bytes FROM keys WHERE ${rangeCondition(range)}`);
		/* a scan may exceed the time limit of queries; the folder's page then shows the error */
		const [rows] = await query(sql.join(' UNION ALL '), {signal}).catch(() => [[]]);

		batch.forEach((node, i) => {
			const {n, bytes} = rows[i] ?? {};

			put(labels.get(node.id), n === '0' ? el('span.deleted', 'deleted') :
				n && node.isDirectory && [el('span', {title: plural(n, 'key')}, count(n)), el('span', size(bytes))])
				.removeAttribute('aria-busy');
		});
	}
}

/* ---- the search ---- */

/*
 * The condition that a name contains the text, ignoring the case of ASCII letters.
 * An escape such as \x00 matches the byte, and also these four characters.
 */
function nameCondition(text) {
	const bytes = utf8Of(text).replace(/\\x[0-9a-fA-F]{2}/g, bytesOf);
	const digits = hexOf(bytes).slice(2);
	const patterns = [...new Set([text, decoded(bytes) ?? text])]
		.map(part => quote(`%${part.replace(/[%_\\]/g, '\\$&')}%`));
	/* ILIKE misses capital letters in a key that is not text */
	const conditions = patterns.map(pattern => `key LIKE ${pattern} OR key ILIKE ${pattern}`);

	/* LIKE cannot name these bytes.  The regular expression rejects a match that starts within a byte. */
	if (decoded(bytes) === null) {
		conditions.push(`strpos(key, '${digits}') > 0 AND
  (length(key) > ${REGEXP_CHARACTERS} OR key ~ '^\\\\x(..)*${digits}')`);
	}
	return `(${conditions.join(' OR ')})`;
}

/* The last change of each matching key.  CROSS JOIN makes SQLite find the keys first. */
function searchSql(text, range, hasDeleted) {
	const matches = `${rangeCondition(range)} AND ${nameCondition(text)}`;

	return hasDeleted ? `SELECT h.key, h.at, h.username, h.author_kind, h.deleted
FROM (SELECT key, max(revision) AS newest FROM history WHERE ${matches}
  GROUP BY key ORDER BY key LIMIT ${SEARCH_ROWS}) m
CROSS JOIN history h WHERE h.key = m.key AND h.revision = m.newest ORDER BY h.key` :
		`SELECT key, at, username, author_kind FROM keys WHERE ${matches}\nORDER BY key LIMIT ${SEARCH_ROWS}`;
}

/* The keys of the range whose names contain the text. */
function searchPage(text, range, scope, signal) {
	const sql = searchSql(text, range, scope.deleted);
	const render = found => [
		found.some(({key}) => key.startsWith(text)) &&
			el('p.small', link('keys', {...scope, prefix: text}, 'Show only the keys with this prefix in the tree')),
		table([
			['Key', ({key, deleted: isDeleted}) =>
				[link('keys', {...scope, key}, keyName(bytesOf(key))), ' ', isDeleted && badge('warning', 'deleted')]],
			['Last changed', row => time(row.at, 'not recorded'), 'tight'],
			['By', author, 'who'],
		], found, empty('No key matches', !scope.deleted && 'Deleted keys are searched only if you show them.')),
		found.length === SEARCH_ROWS && el('p.small', `The first ${SEARCH_ROWS} matches are shown.`),
	];

	return section(['Names that contain ', keyName(utf8Of(text))], queryPanel({sql, render, signal}));
}
