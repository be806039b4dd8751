/*
 * load.js
 *    The view Load: the traffic of each user on all members, and how full each prefix is.
 */
import {el} from './dom.js';
import {
	badge, count, empty, gauge, heading, listSwitcher, listing, literal, muted, queryPanel, size, userLink,
} from './widgets.js';

const POLL_MS = 2000;
const REFUSALS = ['denied', 'unauthenticated', 'over_limit', 'no_space', 'too_large', 'too_many', 'invalid', 'evicted'];
const SUMS = ['request_rate', 'received_rate', 'sent_rate', 'refusal_rate', 'requests', 'received_bytes', 'sent_bytes'];

const TRAFFIC_LIST = {
	title: 'Traffic',
	/* 4 kB weigh as much as a request, as in doc/runbooks.md */
	sql: `SELECT name, kind, ${SUMS.map(column => `sum(${column}) AS ${column}`).join(', ')},
  sum(${REFUSALS.join(' + ')}) AS refusals, string_agg(top_refusal, ',') AS reasons
FROM traffic GROUP BY name, kind
ORDER BY sum(request_rate + (received_rate + sent_rate) / 4096) DESC, sum(requests) DESC, name`,
	columns: [
		['User', ({name, kind}) => kind === 'user' ? userLink(name) : [literal(name), el('small', 'no user')], '',
			row => row.name],
		rateColumn('Requests', 'request_rate', 'requests', count),
		rateColumn('Received', 'received_rate', 'received_bytes', size),
		rateColumn('Sent', 'sent_rate', 'sent_bytes', size),
		rateColumn('Refusals', 'refusal_rate', 'refusals', count),
		/* each member names one */
		['Main reason', row => [...new Set(row.reasons?.split(','))]
			.map(reason => [badge('warning', reason.replace('_', ' ')), ' '])],
	],
	whenEmpty: ['No requests yet'],
	note: 'Rates are averages of about the last ten seconds on all members. The totals below them include closed ' +
		'connections, but a member forgets them when it restarts or needs the room for busier users.',
};

const LIMIT_LIST = {
	title: 'Storage limits',
	sql: 'SELECT prefix, used_bytes, max_bytes FROM prefix_limits ORDER BY used_bytes / (max_bytes + 0.1) DESC, prefix',
	columns: [
		['Prefix', row => row.prefix === '' ? muted('all keys') : literal(row.prefix), '', row => row.prefix],
		['In use', row => gauge('Limit in use', row.used_bytes, row.max_bytes), '',
			row => row.used_bytes / row.max_bytes],
	],
	whenEmpty: ['No storage limits to show', 'An administrator sets them with ALTER PREFIX.'],
	note: 'Old revisions and deleted keys count until the history is compacted.',
};

const LISTS = new Map([['traffic', TRAFFIC_LIST], ['limits', LIMIT_LIST]]);

export function show(parameters, signal) {
	const current = LISTS.get(parameters.get('list')) ?? TRAFFIC_LIST;
	const {sql, columns, whenEmpty, note} = current;
	const list = listing();
	const render = rows => list.show(columns, rows, empty(...whenEmpty));

	return [
		heading('Load', 'Who is keeping the cluster busy, and which prefixes are filling up.',
			el('span.live', 'Live'), list.filter),
		listSwitcher('load', LISTS, current),
		el('section.card', queryPanel({sql, render, signal, everyMs: POLL_MS}), el('p.small', note)),
	];
}

/* A rate above its total. */
function rateColumn(title, rate, total, format) {
	const cell = row => [
		`${format(row[rate] < 10 ? row[rate] : Math.round(row[rate]))}/s`, el('small', format(row[total])),
	];

	return [title, cell, 'number', row => Number(row[rate])];
}
