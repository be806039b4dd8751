/*
 * tree.js
 *    The key space as a tree of directories, which is read as it is opened.
 *
 * A query finds the children of one directory, and skips what lies below each of
 * them.  So its time depends on the page of children, and not on the number of
 * keys.  The table keys has only what the user may read.
 */
import {query} from './api.js';
import {el, put} from './dom.js';
import {byBegin, bytesOf, decoded, directoryBelow, keyRange, prefixRange, textOf} from './keyrange.js';
import {button, icon, keyName, muted} from './widgets.js';

const PAGE_CHILDREN = 100;
/* a key may have a megabyte; the tree reads this much of it below its directory */
const NAME_CHARACTERS = 1024;

/*
 * $1: the first key, $2: the characters of the prefix, $3: its end, $4: the
 * characters to return.  After a key in a subdirectory, the next one is looked
 * for behind that directory: '0' follows '/'.  A key in hexadecimal digits has
 * no slash, so it skips nothing.
 */
function childrenSql(table, hasEnd) {
	const end = hasEnd ? ' AND k.key < $3' : '';
	const slash = "strpos(substr(c.key, $2::int + 2), '/')";

	return `WITH RECURSIVE c(key) AS (
  SELECT (SELECT k.key FROM ${table} k WHERE k.key >= $1${end} ORDER BY k.key LIMIT 1)
  UNION ALL
  SELECT (SELECT k.key FROM ${table} k WHERE k.key > c.key${end} AND k.key >=
      CASE WHEN ${slash} = 0 THEN c.key ELSE substr(c.key, 1, $2::int + ${slash}) || '0' END
    ORDER BY k.key LIMIT 1)
  FROM c WHERE c.key IS NOT NULL)
SELECT substr(key, 1, $4::int) AS key, length(key) > $4::int AS is_cut
FROM c WHERE key IS NOT NULL LIMIT ${PAGE_CHILDREN}`;
}

export const TREE_SQL = childrenSql('keys', true);

/* A directory, a key, or another range that has the key `path` as its first. */
export class TreeNode {
	constructor(parent, path, range, isDirectory) {
		this.parent = parent;
		this.depth = parent === null ? 0 : parent.depth + 1;
		this.table = parent?.table;
		this.path = path;
		this.range = range;
		this.isDirectory = isDirectory;
		this.id = JSON.stringify(range);
		this.isOpen = false;
		this.hasKeys = false;
		this.children = new Map();
		this.next = path; /* the first key that is not read yet; null: none */
	}

	/* The part of its path below the parent, in bytes.  The root's children lack only its first `omitted` bytes. */
	get name() {
		return this.path.slice(this.depth > 1 ? this.parent.path.length : this.parent?.omitted);
	}

	get isKey() {
		return this.range.end === this.path + '\0';
	}

	/* The child that has this key; `leaf` is its range if that is no directory. */
	childFor(key, leaf = keyRange(key)) {
		const directory = directoryBelow(this.path, key);
		const child = directory === null ? new TreeNode(this, key, leaf, false) :
			new TreeNode(this, directory, prefixRange(directory), true);

		return this.children.get(child.id) ?? this.children.set(child.id, child).get(child.id);
	}

	/* Is it certain that the node has no key that the user may read? */
	get isEmpty() {
		const siblings = [...this.parent?.children.values() ?? []];
		const {begin, end} = this.range;

		return this.parent !== null && !this.hasKeys &&
			(this.parent.next === null || (end !== null && end <= this.parent.next)) &&
			!siblings.some(node => node.hasKeys && node.path >= begin && (end === null || node.path < end));
	}

	/* Read the next page of children. */
	async readMore(signal) {
		const {end} = this.range;
		const characters = [...decoded(this.path) ?? ''].length;
		/* even, so that it cuts no pair of digits */
		const limit = 2 * this.path.length + NAME_CHARACTERS;

		for (let found = 0; found < PAGE_CHILDREN / 2 && this.next !== null;) {
			const [rows] = await query(childrenSql(this.table, end !== null),
				{parameters: [textOf(this.next), String(characters), end && textOf(end), String(limit)], signal});
			const children = rows.map(({key, is_cut: isCut}) =>
				this.childFor(bytesOf(key), isCut ? prefixRange(bytesOf(key)) : undefined));

			for (const child of children)
				child.hasKeys = true;
			found += new Set(children).size;
			this.next = rows.length < PAGE_CHILDREN ? null : children.at(-1).range.end;
		}
	}

	async open(signal) {
		if (this.next === this.path)
			await this.readMore(signal);
		this.isOpen = true;
	}

	/* Read the open directories again, as far as they were read. */
	async reload(signal) {
		const before = this.children;
		const readUpTo = this.next;

		this.children = new Map();
		this.next = this.path;
		do
			await this.readMore(signal);
		while (this.next !== null && this.children.size < before.size &&
			(readUpTo === null || this.next < readUpTo));
		for (const [id, child] of before) {
			if (child.isOpen && this.children.has(id)) {
				this.children.set(id, child);
				await child.reload(signal);
			}
		}
	}

	/* What is to be seen below it, in order: nodes, and {more: node} after a page. */
	*visible() {
		for (const child of [...this.children.values()].sort((a, b) => byBegin(a.range, b.range))) {
			yield child;
			if (child.isOpen)
				yield* child.visible();
		}
		if (this.next !== null)
			yield {more: this, depth: this.depth + 1, id: `more ${this.id}`};
	}
}

/* With the table history, the tree also has the deleted keys. */
export function treeOf(prefix, table = 'keys') {
	return Object.assign(new TreeNode(null, prefix, prefixRange(prefix), true), {table});
}

/*
 * The button of a directory, or of a row that stands for further children.  It
 * calls redraw() when the tree has changed.
 */
export function branchButton(item, signal, redraw) {
	const node = item.more ?? item;

	async function onclick() {
		if (element.ariaBusy === 'true')
			return;
		element.ariaBusy = 'true';
		try {
			if (item.more)
				await node.readMore(signal);
			else if (node.isOpen)
				node.isOpen = false;
			else
				await node.open(signal);
			redraw();
		} finally {
			element.ariaBusy = 'false';
		}
	}

	const element = item.more ? button('Show more', onclick, 'node.more') :
		button([icon('chevron'), keyName(node.name)], onclick, 'node', {'aria-expanded': String(node.isOpen)});

	return indented(element, item);
}

/* For a node that is no directory, and has nothing to click. */
export function leafLabel(node) {
	return indented(el('span.node.leaf', keyName(node.name), !node.isKey && muted('…')), node);
}

export function indented(element, {depth, id}) {
	element.style.setProperty('--depth', depth - 1);
	element.dataset.id = id;
	return element;
}

/*
 * Make the elements with data-id in `container` one stop of the Tab key, and let
 * the arrow keys move among them.  They lie in rows that match `rowSelector`.
 * Returns replace(...children), which keeps the focus on the same data-id.
 */
export function arrowKeys(container, rowSelector) {
	const stopsOf = element => [...element.querySelectorAll('[data-id]')];
	let current;

	container.addEventListener('focusin', ({target}) => {
		current = target.dataset.id ?? current;
		markCurrent();
	});
	container.addEventListener('keydown', event => {
		const rows = [...container.querySelectorAll(rowSelector)].map(stopsOf).filter(row => row.length > 0);
		const y = rows.findIndex(row => row.includes(event.target));
		const x = rows[y]?.indexOf(event.target);
		const [toY, toX] = {
			ArrowUp: [y - 1, x], ArrowDown: [y + 1, x], ArrowLeft: [y, x - 1], ArrowRight: [y, x + 1],
			Home: [0, x], End: [rows.length - 1, x],
		}[event.key] ?? [];

		if (y < 0 || toY === undefined || event.altKey)
			return;
		event.preventDefault();
		rows[toY]?.[Math.min(toX, rows[toY].length - 1)]?.focus();
	});

	function markCurrent() {
		const stops = stopsOf(container);
		const chosen = stops.find(stop => stop.dataset.id === current) ?? stops[0];

		for (const stop of stops)
			stop.tabIndex = stop === chosen ? 0 : -1;
		return chosen;
	}

	return (...children) => {
		const hadFocus = container.contains(document.activeElement);

		put(container, children);
		const chosen = markCurrent();

		if (hadFocus)
			chosen?.focus();
	};
}
