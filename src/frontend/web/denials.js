/*
 * denials.js
 *    The view Denials: refused requests, each with the statement that would help.
 *
 * Any client can cause a row here, so a row is no reason to grant.  The page
 * proposes exactly the refused access, for that user alone, and never the role
 * root.
 */
import {query, user} from './api.js';
import {el} from './dom.js';
import {bytesOf, covers, directoriesOf, parseRange, prefixRange, quoteName} from './keyrange.js';
import {
	PERMISSIONS_SQL, arrange, grantRole, grantToUser, grantsOfUser, rangesWith, waysToGrant,
} from './permissions.js';
import {
	badge, button, count, empty, heading, literal, muted, panel, permission, sentence, source, table,
	time, userLink, warnings,
} from './widgets.js';

const POLL_MS = 2000;
/* a denial keeps so many bytes of a key and of a name (authz/denials.h) */
const KEY_BYTES = 100;
const NAME_BYTES = 63;

const MAX_ROWS = 200;
/* failed logins come last, because any unauthenticated client can fill the list */
const DENIALS_SQL = `SELECT max(at) AS at, count(*) AS times, max(member) AS member, max(address) AS address,
  username, rpc, wanted, keys, reason, module, rule, missing_role, enforced
FROM denials
GROUP BY username, rpc, wanted, keys, reason, module, rule, missing_role, enforced
ORDER BY wanted = 'LOGIN', 1 DESC LIMIT ${MAX_ROWS}`;

export function show(parameters, signal) {
	let last;
	let permissions;

	/* permissions can be many, so they are read only when something has happened */
	async function load() {
		const [denials] = await query(DENIALS_SQL, {signal});
		const requests = JSON.stringify(denials.filter(row => row.wanted !== 'LOGIN'));

		if (requests !== last)
			permissions = await query(PERMISSIONS_SQL, {signal});
		last = requests;
		return [denials, permissions];
	}

	addEventListener('changed', () => last = undefined, {signal});
	return [
		heading('Denials', user.isAdmin ? 'The last refused requests of each connection, at all members.' :
			'The last refused requests that you may see, at all members.', el('span.live', 'Live')),
		el('section.card', panel({load, render, signal, everyMs: POLL_MS}), source(DENIALS_SQL)),
	];
}

function render([denials, permissions]) {
	const model = arrange(permissions);

	return [warnings(denials.warnings), table([
		['When', row => [time(row.at), row.times > 1 && el('small', `${count(row.times)} times`)], 'tight'],
		['Who', row => [
			model.users.has(row.username) || row.username === '' ? userLink(row.username) :
				el('bdi.name', row.username),
			el('small.tight', `${row.address.replace(/:\d+$/, '')} at ${row.member}`),
		]],
		['Request and reason', row => [
			row.keys ? permission(row.wanted, row.keys) : literal((row.rpc ?? '').replace(/^.*[./]/, '')),
			el('small', reasonOf(row), !row.enforced && ' Permissive mode has carried it out.'),
		]],
		['What would help', row => remedyFor(model, row), 'remedy'],
	], denials, empty('No request was refused', 'New denials appear here by themselves.')),
	denials.length === MAX_ROWS && el('p.small', `Only ${MAX_ROWS} are shown. The table denials has all.`)];
}

function reasonOf(row) {
	if (row.module)
		return ['The policy of the module ', el('bdi', row.module), ' refused it. ', el('bdi', row.rule)];
	if (row.missing_role)
		return `Needs the role ${row.missing_role}.`;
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
	if (row.module)
		return 'No grant: change the policy of the module.';
	if (row.username === '' || row.wanted === 'LOGIN')
		return 'No grant: check the password or token, and the HBA rules.';
	if (!user.isAdmin && row.username !== user.name)
		return 'Administrators see what would help.';
	if (bytesOf(row.username).length >= NAME_BYTES)
		return 'The name is cut here. Look for the user under Users and roles.';
	if (!model.users.has(row.username))
		return 'The user is not stored: a module gives the roles, or the user must be created.';
	if (!row.reason.endsWith('permission denied') || (!row.keys && !row.missing_role))
		return 'No single grant.';
	if (row.missing_role === 'root')
		return 'Only administrators may do this.';
	return undefined;
}

function remedyByRole(model, row) {
	const {is_admin: isAdmin, memberships} = model.users.get(row.username);

	if (isAdmin || memberships.some(({role}) => role === row.missing_role))
		return badge('ok', 'granted since');
	return proposal(row, `GRANT ${quoteName(row.missing_role)} TO ${quoteName(row.username)}`,
		() => grantRole([row.missing_role], [row.username]));
}

function remedyByKeys(model, row) {
	const refused = parseRange(row.keys);
	const isCut = refused.begin.length >= KEY_BYTES ||
		(refused.end?.length >= KEY_BYTES && !row.keys.startsWith('KEY'));
	const around = directoriesOf(refused.begin).reverse().map(prefixRange)
		.filter(range => covers([range], refused) && !covers([refused], range));
	const ranges = isCut ? around : [refused, ...around];

	if (ranges.length === 0 || (refused.end !== null && refused.end <= refused.begin && !isCut))
		return muted('These keys are cut here, or they are no range.');
	if (covers(rangesWith(grantsOfUser(model, row.username), row.wanted), ranges[0]))
		return badge('ok', 'granted since');
	const [way] = waysToGrant(model, row.username, row.wanted, ranges[0]);

	return proposal(row, way.make(row.wanted, ranges[0]).sql,
		() => grantToUser(row.username, row.wanted, ranges));
}

function proposal(row, sql, onclick) {
	return [
		el('code', sql.split(/(?<=;)\n(?=GRANT )/).map(line => el('span', line))),
		user.isAdmin ? button('Grant…', onclick, '', {'data-id': JSON.stringify([row.username, row.rpc, row.keys])}) :
			muted('Ask an administrator.'),
	];
}
