/*
 * load.js
 *    The view Load: the traffic of each user on all members.
 */
import {el} from './dom.js';
import {
	badge, count, empty, heading, listing, literal, queryPanel, section, size, userLink,
} from './widgets.js';

const POLL_MS = 2000;
const REFUSALS = ['denied', 'unauthenticated', 'over_limit', 'no_space', 'too_large', 'too_many', 'invalid', 'evicted'];
const SUMS = ['request_rate', 'received_rate', 'sent_rate', 'refusal_rate', 'requests', 'received_bytes', 'sent_bytes'];

/* 4 kB weigh as much as a request, as in doc/runbooks.md */
const TRAFFIC_SQL = `SELECT name, kind, ${SUMS.map(column => `sum(${column}) AS ${column}`).join(', ')},
  sum(${REFUSALS.join(' + ')}) AS refusals, string_agg(top_refusal, ',') AS reasons
FROM traffic GROUP BY name, kind
ORDER BY sum(request_rate + (received_rate + sent_rate) / 4096) DESC, sum(requests) DESC, name`;

const TRAFFIC_COLUMNS = [
	['User', ({name, kind}) => kind === 'user' ? userLink(name) : [literal(name), el('small', 'no user')], '',
		row => row.name],
	rateColumn('Requests', 'request_rate', 'requests', count),
	rateColumn('Received', 'received_rate', 'received_bytes', size),
	rateColumn('Sent', 'sent_rate', 'sent_bytes', size),
	rateColumn('Refusals', 'refusal_rate', 'refusals', count),
	/* each member names one */
	['Main reason', row => [...new Set(row.reasons?.split(','))]
		.map(reason => [badge('warning', reason.replace('_', ' ')), ' '])],
];

export function show(parameters, signal) {
	const list = listing();
	const render = rows => list.show(TRAFFIC_COLUMNS, rows, empty('No requests yet'));

	return [
		heading('Load', 'Who is keeping the cluster busy right now.', el('span.live', 'Live')),
		section('Traffic on all members', queryPanel({sql: TRAFFIC_SQL, render, signal, everyMs: POLL_MS}),
			list.filter),
	];
}

/* A rate above its total. */
function rateColumn(title, rate, total, format) {
	const cell = row => [
		`${format(row[rate] < 10 ? row[rate] : Math.round(row[rate]))}/s`, el('small', format(row[total])),
	];

	return [title, cell, 'number', row => Number(row[rate])];
}
