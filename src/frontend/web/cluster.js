/*
 * cluster.js
 *    The view Cluster: members, alarms, storage, certificates, and recent calls.
 *
 * All but the members and alarms is of the member that serves the page, and
 * needs the role clav_status.
 */
import {serverNow} from './api.js';
import {chart} from './chart.js';
import {el} from './dom.js';
import {
	badge, count, empty, facts, gauge, heading, literal, muted, notice, plural, queryPanel, section, table, time,
} from './widgets.js';

const POLL_MS = 5000;
const EXPIRY_WARNING_MS = 30 * 86400 * 1000;
/* a follower is some entries behind whenever there are writes */
const LAG_WARNING = 1000;

const ALARMS = {
	NOSPACE: 'The quota is reached or a disk is nearly full, and puts are refused. Free up space, and then disarm the alarm.',
	CORRUPT: 'The members have different data, and all changes are refused.',
};

/* the time of a stream or of a lock says nothing about the server */
const CLUSTER_SQL = `SELECT id, name, client_urls, is_leader, is_learner, is_this, is_connected, lag, term,
  release, data_format, newest_format, policy_difference FROM members ORDER BY name;
SELECT member, alarm FROM alarms;
SELECT revision, keys, bytes, capacity_bytes, is_encrypted FROM storage, encryption;
SELECT setting, kind, subject, expires FROM certificates ORDER BY expires;
SELECT at, max(period) AS period, sum(ended) AS calls, sum(seconds) AS seconds FROM call_history
WHERE at > now() - interval '1 hour' AND service = 'etcdserverpb.KV' AND method <> 'RangeStream'
GROUP BY at ORDER BY at`;

export function show(parameters, signal) {
	return [
		heading('Cluster', 'Members and their health, as the member that serves this page sees them.',
			el('span.live', 'Live')),
		queryPanel({sql: CLUSTER_SQL, render, signal, everyMs: POLL_MS}),
	];
}

function render(members, alarms, [storage], certificates, calls) {
	const own = members.find(member => member.is_this)?.name ?? '';
	const leader = members.find(member => member.is_leader);
	const nameOf = id => members.find(member => member.id === id)?.name ?? id;

	return [
		alarms.map(({member, alarm}) =>
			notice('error', el('strong', `Alarm ${alarm}, raised by ${nameOf(member)}. `), ALARMS[alarm])),
		facts(
			['Leader', leader ? el('bdi', leader.name) : badge('error', 'none')],
			['Alarms', alarms.length > 0 ? badge('error', plural(alarms.length, 'alarm')) : 'none'],
			...storage ? storageFacts(storage) : []),
		section('Members', memberTable(members)),
		storage ? [
			el('div.pair', charts(calls, own)),
			section(['Certificates of member ', el('bdi', own)], certificateTable(certificates)),
		] : notice('info', 'Storage, calls and certificates require the role clav_status.'),
	];
}

function storageFacts({revision, keys, bytes, capacity_bytes: capacity, is_encrypted: isEncrypted}) {
	return [
		['Keys', [count(keys), el('small', `at revision ${count(revision)}`)]],
		['Capacity', gauge('Capacity in use', bytes, capacity)],
		['Encryption at rest', isEncrypted ? 'on' : 'off'],
	];
}

function memberTable(members) {
	const isReached = member => member.is_this || member.is_connected;

	return table([
		['Member', member => [
			el('bdi.name', member.name || 'not started'), member.is_this && muted(' serves this page'),
			el('small', member.client_urls),
		]],
		['Raft state', member => !isReached(member) ? muted('unknown') :
			member.is_leader ? el('strong', 'leader') : member.is_learner ? 'learner' : 'follower'],
		['Connection', member => isReached(member) ? badge('ok', 'connected') : badge('error', 'unreachable')],
		['Lag', ({lag}) => lag >= LAG_WARNING ? badge('warning', count(lag)) : lag && count(lag), 'number'],
		['Release', member => member.release && [
			literal(member.release),
			el('small', `format ${member.data_format}`,
				member.newest_format !== member.data_format && `, supports ${member.newest_format}`),
		]],
		['Access policy', ({policy_difference: parts}) => parts ? [badge('error', 'differs'), el('small', parts)] :
			parts === null ? muted('unknown') : 'the same'],
	], members);
}

function certificateTable(certificates) {
	const state = ({expires}) => expires < serverNow() ? badge('error', 'expired') :
		expires < serverNow() + EXPIRY_WARNING_MS ? badge('warning', 'expires soon') : badge('ok', 'valid');

	return table([
		['Subject', row => [literal(row.subject), row.kind !== 'certificate' && el('small', row.kind)]],
		['Setting', row => row.setting],
		['Expires', row => time(row.expires)],
		['State', state],
	], certificates, empty('No certificates', 'This member does not use TLS.'));
}

function charts(calls, own) {
	const periods = value => calls.map(row => ({end: +row.at, length: row.period * 1000, value: value(row)}));
	const card = (title, options) => section([title, ' on member ', el('bdi', own)], calls.length === 0 ?
		empty('No calls in the last hour') : chart({title, now: serverNow(), ...options}));

	return [
		card('Calls on keys', {periods: periods(row => row.calls / row.period), unit: 'per second', isZeroBetween: true}),
		card('Mean latency', {periods: periods(row => row.seconds * 1000 / row.calls), unit: 'ms'}),
	];
}
