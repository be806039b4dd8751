/*
 * keyrange.js
 *    Keys, ranges of keys, and how they enter a statement.
 *
 * The console gives a key as text, or as \x and hexadecimal digits
 * (common/keytext.h).  Here a key is "bytes": a string with one character for
 * each byte, so that < compares as the server does.  A range is {begin, end} in
 * bytes, without end itself; end null means no end.
 */
import {hasHidden} from './dom.js';

export const ALL_KEYS = {begin: '', end: null};

const CONSTANT = "(E?'(?:[^']|'')*')";
const RANGE = new RegExp(`^(KEY|PREFIX|FROM KEY|RANGE) ${CONSTANT}(?: TO ${CONSTANT})?$`);

/* ---- bytes and text ---- */

/* The bytes that a text of the console stands for. */
export function bytesOf(text) {
	if (!text.startsWith('\\x') || text.length % 2 !== 0 || /[^0-9a-f]/i.test(text.slice(2)))
		return utf8Of(text);
	return text.slice(2).replace(/../g, pair => String.fromCharCode(parseInt(pair, 16)));
}

/* The bytes of a text as it stands, also if it begins with \x. */
export function utf8Of(text) {
	return Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join('');
}

/* The reverse of utf8Of(); null if the bytes are not UTF-8, or have a zero. */
export function decoded(bytes) {
	try {
		const decoder = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true});

		return bytes.includes('\0') ? null : decoder.decode(Uint8Array.from(bytes, byteOf));
	} catch {
		return null;
	}
}

/* The reverse of bytesOf(). */
export function textOf(bytes) {
	return (bytes.startsWith('\\x') ? null : decoded(bytes)) ?? hexOf(bytes);
}

export function hexOf(bytes) {
	return '\\x' + Array.from(bytes, c => byteOf(c).toString(16).padStart(2, '0')).join('');
}

/*
 * Texts at the even positions, and between them the escapes (\x00) of control
 * bytes and of bytes that are not UTF-8.
 */
export function splitOddBytes(bytes) {
	const parts = [''];

	for (const [piece] of bytes.matchAll(/[ -~]+|[\xc2-\xf4][\x80-\xbf]{1,3}|[^]/g)) {
		const text = /[\0-\x1f\x7f]/.test(piece) ? null : decoded(piece);

		if ((text === null) === (parts.length % 2 === 1))
			parts.push('');
		parts[parts.length - 1] += text ?? byteEscapes(piece);
	}
	return parts;
}

function byteEscapes(bytes) {
	return Array.from(bytes, hexOf).join('');
}

function byteOf(character) {
	return character.charCodeAt(0);
}

/* ---- constants of statements ---- */

/* Each text enters a statement through this function, or as a parameter. */
export function quote(text) {
	return `'${text.replaceAll("'", "''")}'`;
}

/* Bytes that cannot be seen are escaped, so that the reader sees what is sent: E'/a\x00b'. */
export function quoteKey(bytes) {
	const parts = splitOddBytes(bytes);
	const escapeHidden = character => hasHidden(character) ? byteEscapes(utf8Of(character)) : character;

	if (bytes.startsWith('\\x'))
		return quote(hexOf(bytes));
	if (parts.length === 1 && !hasHidden(parts[0]))
		return quote(parts[0]);
	return 'E' + quote(parts.map((part, i) =>
		i % 2 ? part : part.replaceAll('\\', '\\\\').replace(/[^ -~]/gu, escapeHidden)).join(''));
}

/* name: as a table shows it.  Statements take names only as text. */
export function quoteName(name) {
	const text = decoded(bytesOf(name));

	if (text === null)
		throw new Error(`no statement can name ${name}, because that name is not UTF-8`);
	return quote(text);
}

/* ---- ranges ---- */

export function keyRange(key) {
	return {begin: key, end: key + '\0'};
}

export function prefixRange(prefix) {
	let n = prefix.length;

	while (n > 0 && prefix[n - 1] === '\xff')
		n--;
	return {
		begin: prefix,
		end: n === 0 ? null : prefix.slice(0, n - 1) + String.fromCharCode(byteOf(prefix[n - 1]) + 1),
	};
}

/* The range as a condition on the column key. */
export function rangeCondition({begin, end}) {
	return `key >= ${quote(textOf(begin))}` + (end === null ? '' : ` AND key < ${quote(textOf(end))}`);
}

/* The range in the words of GRANT: KEY 'k', PREFIX 'p', ALL KEYS, ... */
export function rangeText({begin, end}) {
	if (end === null)
		return begin === '' ? 'ALL KEYS' : `FROM KEY ${quoteKey(begin)}`;
	if (end === begin + '\0')
		return `KEY ${quoteKey(begin)}`;
	if (end === prefixRange(begin).end)
		return `PREFIX ${quoteKey(begin)}`;
	return `RANGE ${quoteKey(begin)} TO ${quoteKey(end)}`;
}

/* The reverse, for the columns called keys.  Returns null for any other text. */
export function parseRange(text) {
	const [, kind, first, second] = RANGE.exec(text) ?? [];

	if (kind === undefined || (kind === 'RANGE') !== (second !== undefined))
		return text === 'ALL KEYS' ? ALL_KEYS : null;
	if (kind === 'RANGE')
		return {begin: unquote(first), end: unquote(second)};
	if (kind === 'FROM KEY')
		return {begin: unquote(first), end: null};
	return (kind === 'KEY' ? keyRange : prefixRange)(unquote(first));
}

/* The bytes of a constant as keytext_put_constant() writes it. */
function unquote(constant) {
	const text = constant.slice(constant.indexOf("'") + 1, -1).replaceAll("''", "'");

	if (!constant.startsWith('E'))
		return bytesOf(text);
	return utf8Of(text).replace(/\\\\|\\x../g, escape => escape === '\\\\' ? '\\' : bytesOf(escape));
}

export function overlaps(a, b) {
	return (b.end === null || a.begin < b.end) && (a.end === null || b.begin < a.end);
}

/* For ranges that overlap. */
export function intersection(a, b) {
	return {
		begin: a.begin > b.begin ? a.begin : b.begin,
		end: a.end === null || (b.end !== null && b.end < a.end) ? b.end : a.end,
	};
}

/* Do the ranges together have each key of `wanted`? */
export function covers(ranges, wanted) {
	let next = wanted.begin;

	for (const range of ranges.toSorted(byBegin)) {
		if (range.begin > next)
			return false;
		if (range.end === null || (wanted.end !== null && range.end >= wanted.end))
			return true;
		if (range.end > next)
			next = range.end;
	}
	return false;
}

/* For sort(): by the first key, and the wider range first. */
export function byBegin(a, b) {
	if (a.begin !== b.begin)
		return a.begin < b.begin ? -1 : 1;
	return a.end === b.end ? 0 : a.end === null || (b.end !== null && a.end > b.end) ? -1 : 1;
}

/*
 * The directory directly below `prefix` that has the key, with its slash; null
 * if the key lies in `prefix` itself.  A slash in the first place belongs to the
 * name, so the top directory of /a/b is /a/.
 */
export function directoryBelow(prefix, key) {
	const slash = key.indexOf('/', prefix.length + 1);

	return slash < 0 ? null : key.slice(0, slash + 1);
}

/* All directories that have the key, from the top. */
export function directoriesOf(key) {
	const found = [];

	for (let next = directoryBelow('', key); next !== null; next = directoryBelow(next, key))
		found.push(next);
	return found;
}
