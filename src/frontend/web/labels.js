/*
 * labels.js
 *    The labels of the users that the reader may see.
 *
 * Many results name a user without a label, so the page keeps all labels here,
 * and panel() renews them along with the data of a view.
 */
import {query} from './api.js';

const LABELS_SQL = 'SELECT name, label, label_is_ambiguous FROM users WHERE label IS NOT NULL';
const FRESH_MS = 4000;

let labels = new Map();
let text = '[]';
let version = 0;
let loading = null;
let freshUntilMs = 0;

for (const type of ['changed', 'hashchange'])
	addEventListener(type, () => freshUntilMs = 0);

/* {label, label_is_ambiguous}, or undefined if the user has no label. */
export function labelOf(name) {
	return labels.get(name);
}

/* The name and label for places that take no elements.  The name comes first, because only it identifies the user. */
export function userText(name) {
	const {label, label_is_ambiguous: isAmbiguous} = labels.get(name) ?? {};

	return label === undefined ? name : `${name} “${label}”${isAmbiguous ? ' (label not unique)' : ''}`;
}

/* Does each word of the search occur in the user's name or label? */
export function userMatches(name, search) {
	const both = `${name} ${labels.get(name)?.label ?? ''}`.toLowerCase();

	return search.toLowerCase().split(' ').every(word => both.includes(word));
}

/*
 * Read the labels unless that was just done.  Returns a number that changes with
 * them.  After an error the old ones remain; the query of the view reports it.
 */
export async function loadLabels() {
	if (Date.now() >= freshUntilMs)
		loading ??= query(LABELS_SQL).then(keep, () => {}).finally(() => loading = null);
	await loading;
	return version;
}

function keep([rows]) {
	const latest = JSON.stringify(rows);

	freshUntilMs = Date.now() + FRESH_MS;
	if (latest === text)
		return;
	text = latest;
	labels = new Map(rows.map(row => [row.name, row]));
	version++;
}
