/*
 * load.js
 *    The view Load: the traffic of each user on all members, and how full each prefix is.
 */
import {user} from './api.js';
import {confirmChange} from './change.js';
import {el} from './dom.js';
import {quoteName, utf8Of} from './keyrange.js';
import {
	badge, button, count, empty, field, gauge, heading, listSwitcher, listing, literal, muted, queryPanel, size,
	textInput, userLink, userName,
} from './widgets.js';

const POLL_MS = 2000;
/* traffic cuts names to this length, so such a name may be another user's */
const CUT_NAME_BYTES = 63;
const REFUSALS = ['denied', 'unauthenticated', 'over_limit', 'no_space', 'too_large', 'too_many', 'invalid', 'evicted'];
const SUMS = [
	'request_rate', 'received_rate', 'sent_rate', 'refusal_rate', 'wait_rate', 'requests', 'received_bytes', 'sent_bytes',
	'waited_ms',
];

const TRAFFIC_LIST = {
	title: 'Traffic',
	/* 4 kB weigh as much as a request, as in doc/runbooks.md */
	sql: `SELECT name, kind, ${SUMS.map(column => `sum(${column}) AS ${column}`).join(', ')},
  sum(${REFUSALS.join(' + ')}) AS refusals, string_agg(top_refusal, ',') AS reasons, min(rate_limit) AS rate_limit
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
		['Rate limit', row => row.rate_limit && [`${count(row.rate_limit)}/s`, el('small', 'per member')], 'number',
			row => Number(row.rate_limit)],
		['Waited', row => row.waited_ms > 0 && [`${duration(meanWaitMs(row))}/request`, el('small', duration(row.waited_ms))],
			'number', meanWaitMs],
		['', row => user.isAdmin && row.kind === 'user' && utf8Of(row.name).length < CUT_NAME_BYTES &&
			button('Limit…', () => setRateLimit(row)), 'actions'],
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

/* How long a request currently waits for the rate limit, on average. */
function meanWaitMs(row) {
	return row.request_rate > 0 ? row.wait_rate / row.request_rate : 0;
}

function duration(ms) {
	return ms < 1000 ? `${Math.round(ms)} ms` : `${count((ms / 1000).toFixed(ms < 10000 ? 1 : 0))} s`;
}

/* Set the user's own limit, or lift it if the field is empty. */
function setRateLimit({name, rate_limit: current}) {
	const calls = textInput({inputmode: 'numeric', value: current ?? '', autofocus: true});

	confirmChange({
		title: ['Limit the rate of ', userName(name)],
		text: 'Calls beyond the limit wait. Watches and keepalives continue, but a client that must write in time, ' +
			'such as Kubernetes, can lose its leadership. If one of the user\'s roles has a lower limit, that one applies.',
		fields: [field('Calls per second', calls, 'On each member. Leave it empty to lift the user\'s own limit.')],
		make: () => /^\d*$/.test(calls.value) ? {sql: `ALTER USER ${quoteName(name)} RATE LIMIT ${calls.value || 'NONE'}`} : null,
		verb: 'Apply',
	});
}
