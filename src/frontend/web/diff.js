/*
 * diff.js
 *    The differences between two texts, line by line.
 */
import {el, multiline} from './dom.js';

/* beyond this product of line counts, all lines between the common ends count as changed */
const MAX_CELLS = 4000000;
const CONTEXT_LINES = 3;
const MAX_LINES = 2000;

/* Returns an element.  Signs, and not only colours, tell the lines apart. */
export function differences(before, after) {
	const lines = diffLines(before === '' ? [] : before.split('\n'), after === '' ? [] : after.split('\n'));
	const isShown = (line, i) => lines.slice(Math.max(0, i - CONTEXT_LINES), i + CONTEXT_LINES + 1)
		.some(({sign}) => sign !== ' ');
	const shown = lines.map(isShown);
	const indexes = [...lines.keys()].filter(i => shown[i] || shown[i - 1] || i === 0);

	if (!shown.includes(true))
		return el('p', 'The value is the same.');
	return el('pre.diff', {tabindex: 0},
		indexes.slice(0, MAX_LINES).map(i => shown[i] ? lineElement(lines, i) : el('div.gap', '…')),
		indexes.length > MAX_LINES && el('div.gap', `… ${indexes.length - MAX_LINES} more lines`));
}

/* [{sign, text}] with the signs ' ', '-' and '+', by the longest common subsequence. */
export function diffLines(a, b) {
	const [head, tail] = commonEnds(a, b);
	const signed = sign => text => ({sign, text});
	const x = a.slice(head, a.length - tail);
	const y = b.slice(head, b.length - tail);

	return a.slice(0, head).map(signed(' ')).concat(
		x.length * y.length > MAX_CELLS ? x.map(signed('-')).concat(y.map(signed('+'))) : align(x, y),
		a.slice(a.length - tail).map(signed(' ')));
}

function align(x, y) {
	/* common[i * width + j]: the length of the subsequence of x[i...] and y[j...] */
	const width = y.length + 1;
	const common = new Uint16Array((x.length + 1) * width);
	const lines = [];

	for (let i = x.length - 1; i >= 0; i--) {
		for (let j = y.length - 1, at = i * width + j; j >= 0; j--, at--)
			common[at] = x[i] === y[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
	}
	for (let i = 0, j = 0; i < x.length || j < y.length;) {
		if (i < x.length && x[i] === y[j]) {
			lines.push({sign: ' ', text: x[i++]});
			j++;
		} else if (j === y.length || (i < x.length && common[(i + 1) * width + j] >= common[i * width + j + 1]))
			lines.push({sign: '-', text: x[i++]});
		else
			lines.push({sign: '+', text: y[j++]});
	}
	return lines;
}

/* How many items two arrays share at their beginning, and then at their end. */
function commonEnds(a, b) {
	const most = Math.min(a.length, b.length);
	let head = 0;
	let tail = 0;

	while (head < most && a[head] === b[head])
		head++;
	while (head + tail < most && a.at(-1 - tail) === b.at(-1 - tail))
		tail++;
	return [head, tail];
}

/* Where a line replaces its neighbour, the part that differs is marked. */
function lineElement(lines, i) {
	const {sign, text} = lines[i];
	const other = sign === '-' ? lines[i + 1] : lines[i - 1];
	const tag = {' ': 'div', '-': 'del', '+': 'ins'}[sign];

	if (sign === ' ' || other === undefined || other.sign === ' ' || other.sign === sign)
		return el(tag, `${sign} `, multiline(text));
	const characters = [...text];
	const [head, tail] = commonEnds(characters, [...other.text]);
	const part = (from, to) => multiline(characters.slice(from, to).join(''));
	const end = characters.length - tail;

	return el(tag, `${sign} `, part(0, head), el('mark', part(head, end)), part(end));
}
