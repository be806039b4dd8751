/*
 * denials.js
 *    The view Denials: refused requests, each with the grant that would help.
 *
 * Any client can cause a row here, so a row is no reason to grant.  The page
 * proposes exactly the refused access, for that user alone, and never the role
 * root.
 */
import {query, user} from './api.js';
import {el} from './dom.js';
import {bytesOf, covers, directoriesOf, parseRange, prefixRange} from './keyrange.js';
import {
	PERMISSIONS_SQL, arrange, grantRole, grantToUser, grantsOfUser, obstacleToGrants, rangesWith, roleGrant,
	waysToGrant,
} from './permissions.js';
import {
	badge, button, count, empty, heading, listing, literal, muted, panel, permission, sentence, source, table,
	time, userLink, userName, warnings,
} from './widgets.js';

const POLL_MS = 2000;
/* a denial keeps so many bytes of a key and of a name (authz/denials.h) */
const KEY_BYTES = 100;
const NAME_BYTES = 63;

const MAX_ROWS = 2000;
const SHOWN_SOURCES = 3;
/* failed logins come last, because any unauthenticated client can fill the list */
const DENIALS_SQL = `SELECT max(at) AS at, count(*) AS times,
  string_agg(DISTINCT address || ' at ' || member, E'\\n') AS sources,
  username, rpc, wanted, keys, reason, module, rule, missing_role, enforced
FROM denials
GROUP BY username, rpc, wanted, keys, reason, module, rule, missing_role, enforced
ORDER BY wanted = 'LOGIN', 1 DESC LIMIT ${MAX_ROWS};
SELECT name, sum(denied) AS denied FROM traffic WHERE kind = 'user' AND denied > 0 GROUP BY name`;

export function show(parameters, signal) {
	const list = listing();
	let last;
	let permissions;

	/* permissions can be many, so they are read only when something has happened */
	async function load() {
		const [denials, totals] = await query(DENIALS_SQL, {signal});
		const requests = JSON.stringify(denials.filter(row => row.wanted !== 'LOGIN'));

		if (requests !== last)
			permissions = await query(PERMISSIONS_SQL, {signal});
		last = requests;
		return [denials, totals, permissions];
	}

	addEventListener('changed', () => last = undefined, {signal});
	return [
		heading('Denials', user.seesAll ? 'The most recent denied requests of each connection, on all members.' :
			'The most recent denied requests that you are allowed to see, on all members.', el('span.live', 'Live'), list.filter),
		el('section.card', panel({load, render: data => render(list, data), signal, everyMs: POLL_MS}),
			el('p.small', 'Only the last ten denials of each connection are kept. ',
				'A user’s total covers all keys, but a member forgets it when it restarts or needs the room.'),
			source(DENIALS_SQL)),
	];
}

function render(list, [denials, totals, permissions]) {
	const model = arrange(permissions);
	const deniedOf = new Map(totals.map(({name, denied}) => [name, Number(denied)]));

	return [warnings(denials.warnings), list.show([
		['When', row => time(row.at), 'tight', row => row.at],
		['Times', row => timesOf(row, deniedOf.get(row.username)), 'number', row => row.times],
		['Who', row => [
			model.users.has(row.username) || row.username === '' ? userLink(row.username) : userName(row.username),
			sourcesOf(row),
		], '', row => row.username],
		['Request and reason', row => [
			row.keys ? permission(row.wanted, row.keys) : literal((row.rpc ?? '').replace(/^.*[./]/, '')),
			el('small', reasonOf(row), !row.enforced && ' Permissive mode allowed it.'),
		], '', row => row.keys ?? row.rpc],
		['What would help', row => remedyFor(model, row), 'remedy'],
	], denials, empty('No request was refused', 'New denials appear here automatically.')),
	denials.length === MAX_ROWS && el('p.small', `Only ${count(MAX_ROWS)} are listed. Query the denials table to see all of them.`)];
}

/* The server counts denials only by user.  total: that count, or undefined. */
function timesOf({times, wanted, enforced}, total) {
	return [muted('at least '), count(times),
		enforced && wanted !== 'LOGIN' && total > times && el('small', `user’s total ${count(total)}`)];
}

/* The hosts that sent the request, each with the member that refused it. */
function sourcesOf({sources}) {
	const all = [...new Set(sources.split('\n').map(text => text.replace(/:\d+ at /, ' at ')))].sort();

	return [all.slice(0, SHOWN_SOURCES).map(text => el('small.tight', text)),
		all.length > SHOWN_SOURCES && el('small', `and ${count(all.length - SHOWN_SOURCES)} more`)];
}

function isLockout(row) {
	return row.module && row.rpc.endsWith('/Authenticate');
}

function reasonOf(row) {
	if (isLockout(row))
		return ['The module ', el('bdi', row.module), ' refused the login. ', el('bdi', row.rule)];
	if (row.module)
		return ['The policy of the module ', el('bdi', row.module), ' refused it. ', el('bdi', row.rule)];
	if (row.missing_role)
		return `Requires the role ${row.missing_role}.`;
	if (row.keys && row.reason.endsWith('permission denied'))
		return `No role of the user covers ${row.keys.startsWith('KEY') ? 'this key' : 'all of these keys'}.`;
	return sentence(row.reason);
}

function remedyFor(model, row) {
	const obstacle = obstacleTo(model, row);

	if (obstacle)
		return muted(obstacle);
	try {
		return row.missing_role ? remedyByRole(model, row) : remedyByKeys(model, row);
	} catch (error) {
		return muted(sentence(error.message));
	}
}

/* Why no grant is proposed; undefined if one is. */
function obstacleTo(model, row) {
	if (isLockout(row))
		return 'A grant will not help: find the client that sends wrong passwords, and wait for the lockout to expire.';
	if (row.module)
		return 'A grant will not help: change the policy of the module.';
	if (row.username === '' || row.wanted === 'LOGIN')
		return 'A grant will not help: check the password or token, and the HBA rules.';
	if (!user.seesAll && row.username !== user.name)
		return 'Only administrators can see suggestions.';
	if (bytesOf(row.username).length >= NAME_BYTES)
		return 'The name is truncated here. Look for the user under Users and roles.';
	if (!model.users.has(row.username))
		return 'The user is not stored: a module assigns the roles, or the user must be created.';
	if (!row.reason.endsWith('permission denied') || (!row.keys && !row.missing_role))
		return 'No single grant would help.';
	if (row.missing_role === 'root')
		return 'Only administrators may do this.';
	return obstacleToGrants(model.users.get(row.username));
}

function remedyByRole(model, row) {
	const denied = model.users.get(row.username);

	if (denied.is_admin || denied.memberships.some(({role}) => role === row.missing_role))
		return badge('ok', 'granted since');
	return proposal(row, `Grant the role ${row.missing_role}`, roleGrant(row.missing_role, denied).sql,
		() => grantRole([row.missing_role], [denied]));
}

function remedyByKeys(model, row) {
	const refused = parseRange(row.keys);
	const isCut = refused.begin.length >= KEY_BYTES ||
		(refused.end?.length >= KEY_BYTES && !row.keys.startsWith('KEY'));
	const around = directoriesOf(refused.begin).reverse().map(prefixRange)
		.filter(range => covers([range], refused) && !covers([refused], range));
	const ranges = isCut ? around : [refused, ...around];

	if (ranges.length === 0 || (refused.end !== null && refused.end <= refused.begin && !isCut))
		return muted('These keys are truncated here, or do not form a range.');
	if (covers(rangesWith(grantsOfUser(model, row.username), row.wanted), ranges[0]))
		return badge('ok', 'granted since');
	const [way] = waysToGrant(model, row.username, row.wanted, ranges[0]);

	return proposal(row, way.label, way.make(row.wanted, ranges[0]).sql,
		() => grantToUser(row.username, row.wanted, ranges));
}

/* A user who has to ask for the grant gets its statements, to pass them on. */
function proposal(row, label, sql, onclick) {
	return [
		user.seesAll ? el('bdi', label) :
			el('code', sql.split(/(?<=;)\n(?=GRANT |CREATE )/).map(line => el('span', line))),
		!user.seesAll && el('small', 'Ask an administrator.'),
		user.isAdmin && button('Grant…', onclick, '', {'data-id': JSON.stringify([row.username, row.rpc, row.keys])}),
	];
}
