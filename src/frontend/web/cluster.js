/*
 * cluster.js
 *    The view Cluster: members, alarms, storage, certificates, and recent calls.
 *
 * All but the members and alarms is of the member that serves the page, and
 * needs the role clav_status.  The server decides the state of each member and
 * the failure tolerance (common/condition.h); the page only chooses the colours.
 */
import {serverNow} from './api.js';
import {chart} from './chart.js';
import {el} from './dom.js';
import {
	badge, count, empty, facts, gauge, heading, literal, muted, notice, plural, queryPanel, section, sentence,
	table, time,
} from './widgets.js';

const POLL_MS = 5000;
const EXPIRY_WARNING_MS = 30 * 86400 * 1000;
/* a follower is some entries behind whenever there are writes */
const LAG_WARNING = 1000;

const ALARMS = {
	NOSPACE: 'The store or a disk is full, and puts are refused.',
	CORRUPT: 'The members have different data, and all changes are refused.',
};

/* the time of a stream or of a lock says nothing about the server */
const CLUSTER_SQL = `SELECT id, name, client_urls, is_leader, is_learner, is_this, is_connected, has_vote, lag,
  state, service, reason, runbook, failure_tolerance,
  release, data_format, newest_format, policy_difference FROM members ORDER BY name;
SELECT member, alarm FROM alarms;
SELECT revision, keys, bytes, capacity_bytes, is_encrypted FROM storage, encryption;
SELECT setting, kind, subject, expires FROM certificates ORDER BY expires;
SELECT at, max(period) AS period, sum(ended) AS calls, sum(seconds) AS seconds FROM call_history
WHERE at > now() - interval '1 hour' AND service = 'etcdserverpb.KV' AND method <> 'RangeStream'
GROUP BY at ORDER BY at`;

export function show(parameters, signal) {
	return [
		heading('Cluster', 'Members and their health, as the member that you are connected to sees them.',
			el('span.live', 'Live')),
		el('section.headline.fallback', notice('warning', el('strong', 'The state of the cluster is unknown'),
			el('p', 'This member is not reporting it. Check the page of another member, or run clav_ctl status.'))),
		queryPanel({sql: CLUSTER_SQL, render, signal, everyMs: POLL_MS}),
	];
}

function render(members, alarms, [storage], certificates, calls) {
	const own = members.find(member => member.is_this)?.name ?? '';
	const leader = members.find(member => member.is_leader);
	const nameOf = id => members.find(member => member.id === id)?.name ?? id;

	return [
		headline(members),
		alarms.map(({member, alarm}) =>
			notice('error', el('strong', `Alarm ${alarm}, raised by ${nameOf(member)}. `), ALARMS[alarm])),
		section('Members', memberTable(members, leader !== undefined)),
		facts(
			['Leader', leader ? el('bdi', leader.name) : badge('error', 'none')],
			['Alarms', alarms.length > 0 ? badge('error', plural(alarms.length, 'alarm')) : 'none'],
			...storage ? storageFacts(storage) : []),
		storage ? [
			el('div.pair', charts(calls, own)),
			section(['Certificates of member ', el('bdi', own)], certificateTable(certificates)),
		] : notice('info', 'Storage, calls and certificates require the role clav_status.'),
	];
}

/* The colour of a member.  A learner is not meant to serve. */
function levelOf({state, service, reason}) {
	if (state === 'learner')
		return 'info';
	return service === 'none' ? 'error' : reason === null ? 'ok' : 'warning';
}

/* How many voters serve, and how many more may fail, in the colour of the worst member. */
function headline(members) {
	const voters = members.filter(member => member.has_vote);
	const nserving = voters.filter(member => member.service !== 'none').length;
	const npartial = voters.filter(member => member.service === 'partial').length;
	const tolerance = Number(members[0].failure_tolerance);
	const level = ['error', 'warning'].find(bad => members.some(member => levelOf(member) === bad)) ??
		(tolerance > 0 ? 'ok' : 'info');
	const more = nserving < voters.length ? ' more' : '';

	return el('div.headline', notice(level,
		el('strong', `${nserving} of ${plural(voters.length, 'voting member')} serve${nserving === 1 ? 's' : ''} clients`,
			npartial > 0 && (npartial === nserving ? ' only in part' : ` (${npartial} only in part)`),
			nserving > 0 && `, and ${tolerance || (more ? 'no' : 'none')}${more} may fail`),
		tolerance === 0 && nserving > 0 && voters.length > 1 && el('p', 'Do not stop or restart a member that serves.'),
		members.some(member => member.is_this && member.state === 'no leader') &&
			el('p', 'If only this member is cut off, the others may still serve. Check the page of another member.')));
}

function storageFacts({revision, keys, bytes, capacity_bytes: capacity, is_encrypted: isEncrypted}) {
	return [
		['Keys', [count(keys), el('small', `at revision ${count(revision)}`)]],
		['Capacity of this member', gauge('Capacity in use', bytes, capacity)],
		['Encryption at rest', isEncrypted ? 'on' : 'off'],
	];
}

/* The leader reports the lag, so without one the figures would be old. */
function memberTable(members, hasLeader) {
	const isReached = member => member.is_this || member.is_connected;

	return table([
		['Member', member => [
			el('bdi.name', member.name || 'not started'), member.is_this && muted(' (this member)'),
			el('small', member.client_urls),
		]],
		['State', member => [
			badge(levelOf(member), member.state),
			member.reason && [el('p.reason', sentence(member.reason)), el('small', 'Manual: ', literal(member.runbook))],
		]],
		['Raft role', member => !isReached(member) ? muted('unknown') :
			member.is_leader ? el('strong', 'leader') : member.is_learner ? 'learner' : 'follower'],
		['Lag', ({lag}) => !hasLeader ? muted('unknown') :
			lag >= LAG_WARNING ? badge('warning', count(lag)) : lag && count(lag), 'number'],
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
