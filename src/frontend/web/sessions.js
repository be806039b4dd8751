/*
 * sessions.js
 *    The view Sessions: the connections and watches of all members.
 */
import {user} from './api.js';
import {confirmChange} from './change.js';
import {el} from './dom.js';
import {quote} from './keyrange.js';
import {
	button, count, empty, heading, literal, muted, queryPanel, size, switcher, table, time, userLink,
} from './widgets.js';

const POLL_MS = 5000;

const SESSIONS_SQL = `SELECT member, id, username, address, protocol, tls, certificate, state, rpc, watches,
  since, received, sent FROM sessions ORDER BY since DESC`;
const WATCHES_SQL = `SELECT member, username, keys, count(*) AS n, min(since) AS since FROM watches
GROUP BY member, username, keys ORDER BY username, keys, member`;

export function show(parameters, signal) {
	const isWatches = parameters.get('list') === 'watches';

	return [
		heading('Sessions', 'Who is connected to any member, and what they watch.', el('span.live', 'Live'),
			switcher('List', 'sessions', [['Connections', {}, !isWatches], ['Watches', {list: 'watches'}, isWatches]])),
		el('section.card', queryPanel({
			sql: isWatches ? WATCHES_SQL : SESSIONS_SQL,
			render: isWatches ? watchTable : sessionTables,
			signal,
			everyMs: POLL_MS,
		})),
	];
}

/* Browsers stand apart, because each has several connections. */
function sessionTables(sessions) {
	const {true: browsers = [], false: others = []} = Object.groupBy(sessions, row => row.protocol === 'web');

	return [
		sessionTable(others),
		browsers.length > 0 && [el('h2.group', 'Web consoles, this one among them'), sessionTable(browsers)],
	];
}

function sessionTable(sessions) {
	return table([
		['User', row => [userLink(row.username), el('small', row.address)]],
		['Member', row => el('bdi.name', row.member)],
		['Protocol', row => [row.protocol, el('small', row.certificate ? 'certificate' : row.tls ? 'TLS' : 'no TLS')]],
		['State', row => [row.state, row.rpc && el('small', row.rpc.replace(/^.*\//, ''))]],
		['Watches', row => count(row.watches), 'number'],
		['Traffic', row => [`${size(row.received)} in`, el('small', `${size(row.sent)} out`)], 'number'],
		['Began', row => time(row.since), 'tight'],
		['', row => user.isAdmin && button('End…', () => kill(row), '', {'data-id': row.id}), 'actions'],
	], sessions, empty('No client is connected'));
}

function watchTable(watches) {
	return table([
		['User', row => userLink(row.username)],
		['Keys', row => row.keys === null ? muted('only administrators see them') : literal(row.keys)],
		['Member', row => el('bdi.name', row.member)],
		['Watches', row => count(row.n), 'number'],
		['Began', row => time(row.since), 'tight'],
	], watches, empty('No watches'));
}

function kill({id, username, address}) {
	confirmChange({
		title: 'End a session',
		text: ['The connection of ', el('bdi.name', username || 'a client without a user'),
			` from ${address} ends. Its token stays valid, so the client can connect again.`],
		make: () => ({sql: `KILL SESSION ${quote(id)}`}),
		verb: 'End session',
		isRemoval: true,
	});
}
