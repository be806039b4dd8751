/*
 * sessions.js
 *    The view Sessions: the connections, watches and credentials of all members.
 */
import {user} from './api.js';
import {confirmChange} from './change.js';
import {fingerprintText, reinstateCertificate, revokeCertificate, revokeToken} from './credentials.js';
import {el} from './dom.js';
import {quote} from './keyrange.js';
import {
	badge, button, count, empty, heading, listSwitcher, listing, literal, muted, queryPanel, size, time, timestamp,
	userLink, userName,
} from './widgets.js';

const POLL_MS = 5000;

const USER = ['User', row => [userLink(row.username), el('small', row.address)], '', row => row.username];
const MEMBER = ['Member', row => el('bdi.name', row.member), '', row => row.member];
const WATCHES = ['Watches', row => count(row.watches), 'number', row => row.watches];
const BEGAN = ['Began', row => time(row.since), 'tight', row => row.since];

/* Only administrators get the buttons: action() above the list, and rowAction(row) in each row. */
const CONNECTION_LIST = {
	title: 'Connections',
	/* browsers come last, because each has several connections */
	sql: `SELECT member, id, username, address, protocol, tls, certificate_serial, certificate_issuer, state, rpc,
  watches, since, received, sent FROM sessions ORDER BY protocol = 'web', since DESC`,
	columns: [
		USER, MEMBER,
		['Protocol', row => [row.protocol,
			el('small', row.certificate_serial ? 'certificate' : row.tls ? 'TLS' : 'no TLS')], '', row => row.protocol],
		['State', row => [row.state, row.rpc && el('small', row.rpc.replace(/^.*\//, ''))], '', row => row.state],
		WATCHES,
		['Traffic', row => [`${size(row.received)} in`, el('small', `${size(row.sent)} out`)], 'number',
			row => Number(row.received) + Number(row.sent)],
		BEGAN,
	],
	whenEmpty: 'No client is connected',
	rowAction: row => [
		row.certificate_serial && button('Revoke…', () => revokeCertificate(row), '',
			{title: 'Revoke the certificate', 'data-id': `revoke ${row.id}`}),
		button('End…', () => kill(row), '', {'data-id': row.id}),
	],
};

const WATCH_LIST = {
	title: 'Watches',
	sql: `SELECT member, username, keys, count(*) AS watches, min(since) AS since FROM watches
GROUP BY member, username, keys ORDER BY username, keys, member`,
	columns: [
		USER,
		['Keys', row => row.keys === null ? muted('not visible to you') : literal(row.keys), '', row => row.keys],
		MEMBER, WATCHES, BEGAN,
	],
	whenEmpty: 'No watches',
	note: 'At most 500 watches of each connection are counted here. The list of connections has the full numbers.',
};

const CREDENTIAL_LIST = {
	title: 'Credentials',
	sql: `SELECT username, kind, fingerprint, uses_old_password, count(*) AS n FROM session_credentials
GROUP BY username, kind, fingerprint, uses_old_password ORDER BY username, fingerprint`,
	columns: [
		USER,
		['Kind', row => [row.kind, ' ', row.uses_old_password && badge('warning', 'old password')], '',
			row => `${row.kind} ${row.uses_old_password}`],
		['Fingerprint', fingerprintText],
		['Connections', row => count(row.n), 'number', row => row.n],
	],
	whenEmpty: 'No connection uses a credential',
	action: () => button('Revoke a token…', () => revokeToken()),
	rowAction: ({fingerprint}) => fingerprint &&
		button('Revoke…', () => revokeToken(fingerprint), '', {'data-id': fingerprint}),
};

const REVOKED_LIST = {
	title: 'Revoked certificates',
	sql: 'SELECT serial, issuer, revoked_at, revoked_by FROM revoked_certificates ORDER BY revoked_at DESC',
	columns: [
		['Serial number', row => literal(row.serial), '', row => row.serial],
		['Issuer', row => literal(row.issuer), '', row => row.issuer],
		['Revoked', row => timestamp(row.revoked_at), 'tight', row => row.revoked_at],
		['By', row => userLink(row.revoked_by), '', row => row.revoked_by],
	],
	whenEmpty: 'No certificate is revoked',
	action: () => button('Revoke a certificate…', () => revokeCertificate()),
	rowAction: row => button('Reinstate…', () => reinstateCertificate(row)),
};

export function show(parameters, signal) {
	const lists = new Map([
		['connections', CONNECTION_LIST], ['watches', WATCH_LIST], ['credentials', CREDENTIAL_LIST],
		...user.seesAll ? [['revoked', REVOKED_LIST]] : [],
	]);
	const current = lists.get(parameters.get('list')) ?? CONNECTION_LIST;
	const {sql, columns, whenEmpty, note, action, rowAction} = current;
	const buttons = user.isAdmin && rowAction !== undefined && ['', rowAction, 'actions'];
	const list = listing();
	const render = rows => list.show([...columns, buttons], rows, empty(whenEmpty));

	return [
		heading('Sessions', 'Who is connected to any member, and what they watch.', el('span.live', 'Live'),
			list.filter, user.isAdmin && action?.()),
		listSwitcher('sessions', lists, current),
		el('section.card', queryPanel({sql, render, signal, everyMs: POLL_MS}), note && el('p.small', note)),
	];
}

function kill({id, username, address}) {
	confirmChange({
		title: 'End a session',
		text: ['The connection of ', username ? userName(username) : 'a client without a user',
			` from ${address} is closed. Its token remains valid, so the client can connect again.`],
		make: () => ({sql: `KILL SESSION ${quote(id)}`}),
		verb: 'End session',
		isRemoval: true,
	});
}
