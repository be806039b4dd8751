/*
 * chart.js
 *    A small chart of one value over time, in SVG.
 *
 * The drawing stretches with its card, so its labels are HTML beside it.
 */
import {el, svg} from './dom.js';

const SIZE = 100;
const MIN_SPAN_MS = 60 * 1000;

/*
 * periods: [{end, length, value}] in order, with times in ms; at least one.
 * Where a period is missing the line has a gap, or with isZeroBetween the value 0.
 */
export function chart({title, periods, unit, now, isZeroBetween}) {
	const last = periods.at(-1);
	const isCurrent = now - last.end < 2 * last.length;
	const end = isCurrent ? last.end : now;
	const begin = Math.min(periods[0].end - periods[0].length, end - MIN_SPAN_MS);
	const highest = Math.max(...periods.map(period => period.value));
	const top = roundUp(highest);
	const point = ([ms, value]) => `${(ms - begin) / (end - begin) * SIZE},${SIZE - value / top * SIZE}`;
	const runs = runsOf(periods);
	const onGround = run => [[run[0][0], 0], ...run, [run.at(-1)[0], 0]];
	const lines = isZeroBetween ? [[...runs.flatMap(onGround).slice(1, isCurrent ? -1 : undefined),
		...isCurrent ? [] : [[end, 0]]]] : runs;
	const path = all => all.map(run => 'M' + run.map(point).join('L')).join('');
	const current = isCurrent ? digits(last.value) : isZeroBetween ? '0' : '–';

	return el('figure.chart',
		el('figcaption', el('strong', current), ` ${unit}`, el('span.muted', `highest 10 s average ${digits(highest)}`)),
		el('div.scale', {'aria-hidden': 'true'}, [top, top / 2, 0].map(value => el('span', digits(value)))),
		svg('svg', {
			viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: 'none', role: 'img',
			'aria-label': `${title} from ${clock(begin)} to ${clock(end)}`,
		},
		svg('path.rule', {d: [0, SIZE / 2, SIZE].map(y => `M0,${y}H${SIZE}`).join('')}),
		svg('path.area', {d: path(runs.map(onGround))}),
		svg('path.line', {d: path(lines)})),
		el('div.times', {'aria-hidden': 'true'}, el('span', clock(begin)), el('span', clock(end))));
}

/* The points [ms, value] of each series of periods without a gap. */
function runsOf(periods) {
	const runs = [];

	periods.forEach(({end, length, value}, i) => {
		if (i === 0 || end - periods[i - 1].end > 1.5 * length)
			runs.push([[end - length, value]]);
		runs.at(-1).push([end, value]);
	});
	return runs;
}

/* The next of 1, 2, 5, 10, 20, ... */
function roundUp(value) {
	const power = 10 ** Math.floor(Math.log10(value || 1));

	return [1, 2, 5, 10].map(n => n * power).find(n => n >= value);
}

function digits(value) {
	return value.toLocaleString('en', value >= 100 ? {maximumFractionDigits: 0} : {maximumSignificantDigits: 2});
}

function clock(ms) {
	return new Date(ms).toLocaleTimeString('en-GB', {hour: '2-digit', minute: '2-digit'});
}
