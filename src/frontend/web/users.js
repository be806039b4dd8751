/*
 * users.js
 *    The view Users and roles: their lists and history, and a page for each user and role.
 */
import {user} from './api.js';
import {confirmChange, confirmRemoval, withPassword} from './change.js';
import {discardOldPassword, fingerprintText, revokeToken, setPassword, switchLogin} from './credentials.js';
import {address, el, put} from './dom.js';
import {parseRange, quote, quoteName, rangeText} from './keyrange.js';
import {
	GRANTED_SQL, PERMISSIONS_SQL, PREDEFINED_ROLES, ageCheck, arrange, expiryTimer, grantRole, grantToRole,
	obstacleToGrants, revokeFromRole, revokeRole, usersOf,
} from './permissions.js';
import {suggestion} from './suggest.js';
import {
	author, badge, button, count, empty, facts, field, heading, listSwitcher, listing, literal, muted, notice,
	passwordFields, permission, queryPanel, roleLink, section, table, textInput, time, timestamp, usageTime, userLink,
	userLabel, userName,
} from './widgets.js';

const USERS_SQL = `${PERMISSIONS_SQL};\n${GRANTED_SQL}`;

const USER_SQL = `${PERMISSIONS_SQL};
SELECT DISTINCT role, access, keys, last_used, used_access, is_approximate, known_since
FROM effective_permissions WHERE username = $1;
SELECT fingerprint, source, expires FROM tokens WHERE username = $1;
${GRANTED_SQL}`;

const ROLE_SQL = `${PERMISSIONS_SQL};
SELECT keys, max(last_used) AS last_used FROM effective_permissions WHERE role = $1 GROUP BY keys`;

const HISTORY_SQL = `SELECT number, at, username, author_kind, statement, target_user
FROM permission_history ORDER BY number DESC`;

export function show(parameters, signal) {
	if (parameters.has('user'))
		return showUser(parameters.get('user'), signal);
	if (parameters.has('role'))
		return showRole(parameters.get('role'), signal);
	return showList(parameters.get('list'), signal);
}

/* ---- the lists ---- */

function showList(name, signal) {
	const lists = new Map([
		['users', {title: 'Users', sql: USERS_SQL, draw: userTable, action: ['New user…', createUser]}],
		['roles', {title: 'Roles', sql: PERMISSIONS_SQL, draw: roleTable, action: ['New role…', createRole]}],
		...user.seesAll ? [['history', {title: 'History', sql: HISTORY_SQL, draw: historyTable}]] : [],
	]);
	const current = lists.get(name) ?? lists.get('users');
	const {sql, draw, action} = current;
	const list = listing();
	const awaitExpiry = expiryTimer(signal);

	function render(...results) {
		if (sql !== HISTORY_SQL)
			awaitExpiry(results);
		return draw(list, results);
	}

	return [
		heading('Users and roles', user.seesAll ? 'A user has roles, and a role has permissions on keys.' :
			'You see yourself and your roles. Administrators and auditors see all users and roles.',
			list.filter, user.isAdmin && action && button(...action, 'primary')),
		listSwitcher('users', lists, current),
		el('section.card', queryPanel({sql, render, signal})),
	];
}

function userTable(list, results) {
	const isOld = ageCheck(results[4]);
	const users = [...arrange(results).users.values()];

	return list.show([
		['User', row => [userLink(row.name), !row.can_login && el('div', disabledBadge()),
			row.has_old_password && el('small', 'old password retained'),
			!row.has_password && el('small', row.is_stored ? 'no password' : 'not stored')], 'person', row => row.name],
		['Granted roles', row => roleChips(row, 'granted')],
		users.some(row => row.is_external || row.memberships.some(isFromSource)) &&
			['From the source', row => roleChips(row, 'source')],
		['Last login', row => usageTime(lastLogin(row), 'none'), 'tight', lastLogin],
		['Last request', row => lastUse(row, isOld, {user: row.name}), 'tight', row => row.last_used],
	], users, empty('No users'));
}

/* The token of another issuer needs no login, so its acceptance counts as one. */
function lastLogin({last_login: login, last_seen: seen}) {
	return seen > login ? seen : login;
}

function isFromSource({origin}) {
	return origin === 'source';
}

function roleChips({memberships}, origin) {
	const held = memberships.filter(row => row.origin === origin);

	return held.length > 0 && el('span.chips', held.map(({role, valid_until: until}) =>
		el('span', roleLink(role), until && muted(' ends ', time(until)))));
}

function roleTable(list, results) {
	const SHOWN = 3;

	return list.show([
		['Role', role => roleLink(role.name), '', role => role.name],
		['Permits', role => PREDEFINED_ROLES.has(role.name) ? muted(PREDEFINED_ROLES.get(role.name)) : [
			role.grants.slice(0, SHOWN).map(grant => el('div', grantText(grant))),
			role.grants.length > SHOWN && el('small', `and ${count(role.grants.length - SHOWN)} more`),
		]],
		[user.seesAll ? 'Known users' : 'Users that you may see', role => count(usersOf(role).length), 'number',
			role => usersOf(role).length],
	], [...arrange(results).roles.values()], empty('No roles'));
}

function historyTable(list, [changes]) {
	return list.show([
		['When', row => timestamp(row.at), 'tight', row => row.number],
		['Who', author, 'who', row => row.username],
		['Change', row => [literal(row.statement), userLabel(row.target_user)]],
	], changes, empty('No changes are recorded'));
}

/* The changes of one user or role.  column: target_user or target_role. */
function historyOf(column, name, signal) {
	const list = listing();

	return user.seesAll && section('History', queryPanel({
		sql: HISTORY_SQL.replace(' ORDER', () => `\nWHERE ${column} = $1 ORDER`),
		parameters: [name],
		render: rows => historyTable(list, [rows]),
		signal,
	}));
}

function disabledBadge() {
	return badge('warning', 'disabled by NOLOGIN');
}

function grantText({access, range}) {
	return permission(access, rangeText(range));
}

/* isOld and subject: see ageCheck() */
function lastUse({last_used: last, known_since: since}, isOld, subject) {
	if (last !== null || since === null)
		return usageTime(last, 'not recorded');
	return isOld(since, subject) ? [badge('warning', 'unused'), el('small', 'recording began ', time(since))] :
		muted('none yet');
}

function membershipTable(memberships, nameColumn, whenEmpty) {
	return table([
		nameColumn,
		['Origin', row => isFromSource(row) ? 'from the source' : 'granted'],
		['Ends', row => isFromSource(row) ? muted('when the source removes it') : time(row.valid_until, 'never')],
		['', row => user.isAdmin && !isFromSource(row) && button('Revoke…', () => revokeRole(row)), 'actions'],
	], memberships, empty(whenEmpty));
}

/* ---- one user ---- */

function showUser(name, signal) {
	const actions = el('div.actions');
	const suggested = el('div');
	const title = el('span', userName(name));
	const awaitExpiry = expiryTimer(signal);
	const drop = () => confirmRemoval('Drop a user', 'Drop', `DROP USER ${quoteName(name)}`,
		() => location.hash = address('users'));

	function render(...results) {
		const row = arrange(results).users.get(name);
		const maySetPassword = user.isAdmin || (name === user.name && !row?.has_old_password &&
			row?.memberships.some(({role}) => role === 'clav_password'));

		awaitExpiry(results);
		put(title, userName(name));
		put(actions, row?.has_password && maySetPassword && button('Set password…', () => setPassword(row)),
			!row && user.isAdmin && button('Disable…', () => switchLogin({name, can_login: true})),
			row && user.isAdmin && [
				(name !== 'root' || !row.can_login) &&
					button(row.can_login ? 'Disable…' : 'Enable…', () => switchLogin(row)),
				!row.is_external && (name !== 'root' || user.name === '') && button('Drop…', drop),
			]);
		if (!row?.last_used || obstacleToGrants(row))
			put(suggested);
		else if (user.seesAll && suggested.childElementCount === 0)
			put(suggested, section('Suggested role', suggestion(name, signal)));
		return userPage(name, results);
	}

	return [
		heading(['User ', title], null, actions),
		queryPanel({sql: USER_SQL, parameters: [name], signal, render}),
		suggested,
		historyOf('target_user', name, signal),
	];
}

function userPage(name, results) {
	const model = arrange(results);
	const [permissions, tokens, granted] = results.slice(4);
	const isOld = ageCheck(granted);
	const row = model.users.get(name);

	if (row === undefined)
		return el('section.card', empty('No such user', 'The user is not known, or you may not see it.'));
	const lacking = [...new Set([...model.roles.keys(), ...PREDEFINED_ROLES.keys()])]
		.filter(role => !row.memberships.some(held => held.role === role && !isFromSource(held)))
		.sort((a, b) => PREDEFINED_ROLES.has(a) - PREDEFINED_ROLES.has(b) || (a === 'root') - (b === 'root'));

	return [
		row.has_old_password && el('div.banners', notice('info', 'The old password is still valid',
			row.old_password_until && [', and expires ', time(row.old_password_until)], '. ',
			user.isAdmin && button('Discard…', () => discardOldPassword(name)))),
		facts(['Logs in with', !row.can_login ? disabledBadge() : row.has_password ? 'a password' :
			row.is_qualified ? 'its source of identity' : 'a certificate or module'],
			['Last login', usageTime(lastLogin(row), 'none')], ['Last request', lastUse(row, isOld, {user: name})]),
		section('Roles', [
			membershipTable(row.memberships, ['Role', held => roleLink(held.role)], 'No roles'),
			row.memberships.some(isFromSource) && el('p.small',
				'Roles from the source are shown as they were last seen. Only the source can take them away.'),
			user.isAdmin && obstacleToGrants(row) && notice('info', obstacleToGrants(row)),
		], user.isAdmin && !obstacleToGrants(row) && button('Grant a role…', () => grantRole(lacking, [row]))),
		section('Permissions', table([
			['Permission', grant => permission(grant.access, grant.keys)],
			['Through role', grant => roleLink(grant.role)],
			['Last used', grant => [lastUse(grant, isOld, {user: name, role: grant.role}),
				grant.is_approximate && el('small', 'possibly for other keys nearby'),
				grant.used_access && grant.used_access !== grant.access && el('small', `only ${grant.used_access}`)]],
		], permissions, empty('No permissions on keys'))),
		user.seesAll && section('Tokens', table([
			['Fingerprint', fingerprintText],
			['From', token => token.source],
			['Expires if unused', token => [time(token.expires), ' or later']],
			user.isAdmin && ['', token => button('Revoke…', () => revokeToken(token.fingerprint)), 'actions'],
		], tokens, empty('No simple tokens'))),
	];
}

function createUser() {
	const name = textInput();
	const password = passwordFields('Without one, only a certificate or a module can log the user in.');

	function make() {
		const sql = `CREATE USER ${quote(name.value)}`;

		if (name.value === '' || password.value() === null)
			return null;
		return password.value() ? withPassword(password.value(), constant => `${sql} PASSWORD ${constant}`) : {sql};
	}

	confirmChange({
		title: 'New user',
		fields: [field('Name', name), password.fields],
		make,
		verb: 'Create',
		onDone: () => location.hash = address('users', {user: name.value}),
	});
}

/* ---- one role ---- */

function showRole(name, signal) {
	const drop = () => confirmRemoval('Drop a role', 'Drop', `DROP ROLE ${quoteName(name)}`,
		() => location.hash = address('users', {list: 'roles'}));
	const isPredefined = PREDEFINED_ROLES.has(name);
	const actions = el('div.actions');
	const awaitExpiry = expiryTimer(signal);

	function render(...results) {
		awaitExpiry(results);
		put(actions, user.isAdmin && !isPredefined && arrange(results).roles.has(name) && button('Drop…', drop));
		return rolePage(name, results);
	}

	return [
		heading(['Role ', el('bdi.name', name)],
			isPredefined && `A predefined role. It permits ${PREDEFINED_ROLES.get(name)}.`, actions),
		queryPanel({sql: ROLE_SQL, parameters: [name], signal, render}),
		historyOf('target_role', name, signal),
	];
}

function rolePage(name, results) {
	const model = arrange(results);
	const [uses] = results.slice(4);
	const role = model.roles.get(name);
	const mayChange = user.isAdmin && name !== 'root';
	const lastUsed = new Map(uses.map(use => [rangeText(parseRange(use.keys)), use.last_used]));

	if (role === undefined)
		return el('section.card', empty('No such role', 'The role does not exist, or you may not see it.'));
	const others = [...model.users.values()].filter(other =>
		!other.memberships.some(held => held.role === name && !isFromSource(held)));

	return [
		section('Permissions', table([
			['Permission', grantText],
			['Last used by its users', grant => usageTime(lastUsed.get(rangeText(grant.range)) ?? null, 'not recorded')],
			['', grant => mayChange && button('Revoke…', () => revokeFromRole(grant)), 'actions'],
		], role.grants, empty('No permissions on keys')),
		mayChange && button('Grant…', () => grantToRole(name))),
		section('Users', membershipTable(role.memberships, ['User', row => userLink(row.username)], 'No known users'),
			user.isAdmin && button('Grant to a user…', () => grantRole([name], others))),
	];
}

function createRole() {
	const name = textInput({autofocus: true});

	confirmChange({
		title: 'New role',
		fields: [field('Name', name)],
		make: () => name.value ? {sql: `CREATE ROLE ${quote(name.value)}`} : null,
		verb: 'Create',
		onDone: () => location.hash = address('users', {role: name.value}),
	});
}
