/*
 * value.js
 *    Shows and edits values: JSON, other text, and binary data.
 *
 * JSON is never parsed and written back, because that would round large numbers,
 * reorder members and drop duplicates.  Only the white space between its tokens
 * is changed.
 */
import {el, hasHidden, multiline, put} from './dom.js';
import {bytesOf, decoded, hexOf, quote, textOf, utf8Of} from './keyrange.js';
import {checkbox, field} from './widgets.js';

const JSON_TOKEN = /"[^"\\]*(?:\\[^][^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;
/* without a limit, the indentation of [[[...]]] would be quadratic in size */
const MAX_INDENT = 16;
const LINE_BYTES = 16;

/* The kind of a value, and a text that shows it: {kind, text}. */
export function readable(bytes) {
	const text = plainText(bytes);

	if (text === null)
		return {kind: 'binary', text: hexDump(bytes)};
	return isJson(text) ? {kind: 'JSON', text: indentJson(text)} : {kind: 'text', text};
}

/* The same as an element. */
export function valueBox({kind, text}) {
	return el(`pre.value.${kind === 'binary' ? 'binary' : ''}`, {tabindex: 0}, multiline(text));
}

/* Returns {fields, constant()}.  constant() is the value for a statement, and throws if it is malformed. */
export function valueEditor(bytes, attributes) {
	const text = plainText(bytes);
	const input = el('textarea', {rows: 14, spellcheck: 'false', ...attributes});

	/* a textarea would turn CR into LF, and would not show hidden characters */
	return text === null || hasHidden(text.replace(/[\n\t]/g, '')) ? hexEditor(input, bytes) : textEditor(input, text);
}

/* null for binary data.  Protobuf is often valid UTF-8, but it has control characters. */
function plainText(bytes) {
	return /[\0-\x08\x0e-\x1f]/.test(bytes) ? null : decoded(bytes);
}

/* ---- text and JSON ---- */

/* JSON is indented only if its stored layout can be reproduced exactly. */
function textEditor(input, stored) {
	const wasJson = isJson(stored);
	const join = (text, blank) => joinJson(text, blank) + (stored.endsWith('\n') ? '\n' : '');
	const blank = ['', ' '].find(candidate => wasJson && join(stored, candidate) === stored);
	const isIndented = blank !== undefined;
	const override = checkbox('Save even though it is not valid JSON');

	function constant() {
		const typed = input.value;
		const problem = (wasJson || (stored === '' && looksLikeJson(typed))) && jsonProblem(typed);
		const text = isIndented && !problem ? join(typed, blank) : typed;

		override.hidden = !problem;
		if (problem && !override.control.checked)
			throw Object.assign(new Error('the value is not valid JSON'), {detail: problem});
		return quote(textOf(utf8Of(text)));
	}

	override.hidden = true;
	input.value = isIndented ? indentJson(stored) : stored;
	return {
		fields: [field('Value', input, isIndented && 'Indented for editing. It is saved on one line, as before.'),
			override],
		constant,
	};
}

function looksLikeJson(text) {
	return /^\s*[{[]/.test(text);
}

/* Only objects and arrays count, because a value such as 42 is ordinary text. */
function isJson(text) {
	return looksLikeJson(text) && jsonProblem(text) === null;
}

/* Why the text is not JSON, or null. */
function jsonProblem(text) {
	try {
		JSON.parse(text);
		return null;
	} catch (error) {
		return error.message;
	}
}

/* Valid JSON with each member on a line of its own. */
function indentJson(text) {
	const opens = token => token === '{' || token === '[';
	const closes = token => token === '}' || token === ']';
	let depth = 0;

	return text.match(JSON_TOKEN).map((token, i, tokens) => {
		const previous = tokens[i - 1];

		depth += opens(previous) - closes(token);
		if (previous === ',' || opens(previous) !== closes(token))
			return '\n' + '  '.repeat(Math.min(depth, MAX_INDENT)) + token;
		return previous === ':' ? ' ' + token : token;
	}).join('');
}

/* Valid JSON on one line, with `blank` after each comma and colon. */
function joinJson(text, blank) {
	return text.match(JSON_TOKEN).map(token => token === ',' || token === ':' ? token + blank : token).join('');
}

/* ---- binary data ---- */

/* The text beside the digits follows each edit, line by line. */
function hexEditor(input, bytes) {
	const beside = el('pre.value.binary', {'aria-hidden': 'true'});
	const constantOf = digits => '\\x' + digits.replace(/\s/g, '');

	function constant() {
		const lines = input.value.split('\n').map(constantOf);

		if (lines.some(line => line.length % 2 !== 0 || /[^0-9a-f]/i.test(line.slice(2))))
			throw new Error('the value must be pairs of hexadecimal digits');
		put(beside, multiline(lines.map(line => printable(bytesOf(line)) + '\n').join('')));
		return quote(constantOf(input.value));
	}

	input.wrap = 'off';
	input.value = linesOf(bytes).map(digitsOf).join('\n');
	input.addEventListener('scroll', () => beside.scrollTop = input.scrollTop);
	return {fields: field('Value (hexadecimal)', el('div.hex', input, beside)), constant};
}

/* Offset, digits and text side by side, like hexdump -C. */
function hexDump(bytes) {
	const width = Math.max(4, bytes.length.toString(16).length);

	return linesOf(bytes).map((line, i) => `${(i * LINE_BYTES).toString(16).padStart(width, '0')}  ` +
		`${digitsOf(line).padEnd(3 * LINE_BYTES)} ${printable(line)}`).join('\n');
}

function linesOf(bytes) {
	return bytes.match(new RegExp(`[^]{1,${LINE_BYTES}}`, 'g')) ?? [];
}

function digitsOf(bytes) {
	return hexOf(bytes).slice(2).replace(/..(?!$)/g, '$& ');
}

function printable(bytes) {
	return bytes.replace(/[^ -~]/g, '·');
}
