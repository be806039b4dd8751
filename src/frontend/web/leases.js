/*
 * leases.js
 *    The view Leases: the totals of each owner, a list, and a page with the keys of each lease.
 */
import {user} from './api.js';
import {el, link} from './dom.js';
import {bytesOf} from './keyrange.js';
import {
	count, empty, facts, heading, keyName, listing, literal, muted, queryPanel, section, table, userLink, userName,
} from './widgets.js';

const POLL_MS = 5000;
const MAX_ROWS = 2000;
const FIRST_OWNERS = 10;

/* The list names no keys, because each poll would then be a read of keys in the audit. */
const leasesSql = where => `SELECT owner, count(*) AS leases, count(*) FILTER (WHERE keys = 0) AS without_keys,
  sum(keys) AS keys, max(ttl) AS longest_ttl
FROM leases${where} GROUP BY owner ORDER BY leases DESC, owner LIMIT ${MAX_ROWS};
SELECT id, hex, owner, ttl, remaining, keys FROM leases${where} ORDER BY keys DESC, id LIMIT ${MAX_ROWS}`;
const LEASE_SQL = `SELECT owner, ttl, remaining, keys FROM leases WHERE id = $1;
SELECT key FROM lease_keys WHERE lease = $1 LIMIT ${MAX_ROWS}`;

export function show(parameters, signal) {
	const id = parameters.get('id');

	return /^-?\d+$/.test(id) ? showLease(id, signal) : showList(parameters.get('owner'), signal);
}

/* id: in decimal, as the tables have it */
export function leaseLink(id) {
	return link('leases', {id}, leaseText(id));
}

/* as etcdctl writes it */
function leaseText(id) {
	const digits = BigInt(id).toString(16);

	return literal(digits[0] === '-' ? '-' + digits.slice(1).padStart(15, '0') : digits.padStart(16, '0'));
}

/* The server adds up the totals, so they include the leases that are not listed.  name: of one owner, or null. */
function showList(name, signal) {
	const list = listing();
	const ownersView = {length: FIRST_OWNERS};

	function showOwners(owners) {
		return section('Leases per owner', [
			table([
				['Owner', owner],
				['Leases', row => row.owner === null || name !== null ? count(row.leases) :
					link('leases', {owner: row.owner}, count(row.leases)), 'number'],
				['Without keys', row => count(row.without_keys), 'number'],
				['Attached keys', row => count(row.keys), 'number'],
				['Longest time to live', row => duration(row.longest_ttl), 'number'],
			], owners, null, ownersView),
			owners.length === MAX_ROWS && el('p.small', `The ${count(MAX_ROWS)} owners with the most leases are listed.`),
		]);
	}

	function render(owners, rows) {
		const isFollower = rows[0]?.remaining === null;

		return [
			owners.length > 0 && showOwners(owners),
			section('Leases', [
				list.show([
					['Lease', row => leaseLink(row.id), '', row => row.hex],
					['Owner', owner, '', row => row.owner],
					['Keys', row => count(row.keys), 'number', row => row.keys],
					['Time to live', row => duration(row.ttl), 'number', row => row.ttl],
					!isFollower && ['Expires in', row => duration(row.remaining), 'number', row => Number(row.remaining)],
				], rows, empty('No leases')),
				isFollower && el('p.small', 'Only the leader knows when a lease expires, and this member is a follower.'),
				rows.length === MAX_ROWS &&
					el('p.small', `Only ${count(MAX_ROWS)} are listed. Query the leases table to see all of them.`),
			]),
		];
	}

	return [
		heading(name === null ? 'Leases' : ['Leases of ', userName(name)],
			user.isAdmin ? 'When a lease expires, its keys are deleted.' :
			'Your own leases, or all leases if you have the role clav_status.', el('span.live', 'Live'), list.filter),
		queryPanel({
			sql: leasesSql(name === null ? '' : ' WHERE owner = $1'),
			parameters: name === null ? [] : [name],
			render, signal, everyMs: POLL_MS,
		}),
	];
}

/* A user may be able to see a lease but not its keys, or the reverse. */
function showLease(id, signal) {
	const render = ([row], keys) => [
		row && facts(['Owner', owner(row)], ['Keys', count(row.keys)], ['Time to live', duration(row.ttl)],
			['Expires in', row.remaining === null ? muted('only the leader knows') : duration(row.remaining)]),
		section('Attached keys', [
			table([['Key', ({key}) => link('keys', {key}, keyName(bytesOf(key)))]], keys,
				row?.keys === '0' ? empty('No keys') :
				empty('No keys to show', 'The lease no longer exists, or you may not read all of its keys.')),
			keys.length === MAX_ROWS && el('p.small', `The first ${count(MAX_ROWS)} are listed.`),
		]),
	];

	return [heading(['Lease ', leaseText(id)]), queryPanel({sql: LEASE_SQL, parameters: [id], render, signal})];
}

function owner(row) {
	return row.owner === null ? muted('unknown') : userLink(row.owner);
}

/* '90 s', '15 min', 'about 24 h' */
function duration(seconds) {
	const [unit, length] = [['days', 86400], ['h', 3600], ['min', 60]].find(([, n]) => seconds >= 2 * n) ?? ['s', 1];

	return `${seconds % length ? 'about ' : ''}${count(Math.round(seconds / length))} ${unit}`;
}
