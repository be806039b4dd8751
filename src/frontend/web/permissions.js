/*
 * permissions.js
 *    Users, roles and their permissions, as far as the reader may see them, and
 *    the dialogs that change them.
 *
 * What is computed here only arranges the page.  The server decides, and
 * EXPLAIN ACCESS also knows HBA rules and the policies of modules.
 */
import {isIdle, query, serverNow, user as reader} from './api.js';
import {confirmChange, confirmRemoval, explained, withPassword} from './change.js';
import {el, put} from './dom.js';
import {
	ALL_KEYS, bytesOf, covers, keyRange, overlaps, parseRange, prefixRange, quote, quoteName, rangeText,
} from './keyrange.js';
import {labelOf, userMatches, userText} from './labels.js';
import {field, notice, passwordFields, plural, select, setChoices, textInput, userLabel, userName} from './widgets.js';

export const PREDEFINED_ROLES = new Map([
	['root', 'everything'],
	['clav_console', 'using the console'],
	['clav_status', 'seeing the state of the server'],
	['clav_auditor', 'seeing all users, permissions and sessions'],
	['clav_snapshot', 'saving snapshots, which contain all values'],
	['clav_compact', 'compacting and defragmenting'],
	['clav_password', "changing one's own password"],
]);

export const PERMISSIONS_SQL = `SELECT name, is_admin, has_password, can_login, last_login, last_used, known_since,
  has_old_password, old_password_until, is_external, is_stored, is_qualified, last_seen FROM users;
SELECT name FROM roles;
SELECT username, role, valid_until, origin FROM memberships;
SELECT role, access, keys FROM permissions`;

/* When each user or role was created, and when it last got a role or a permission. */
export const GRANTED_SQL = `SELECT target_user, target_role, max(at) AS at FROM permission_history
WHERE statement LIKE 'CREATE %' OR statement LIKE 'GRANT %' GROUP BY target_user, target_role`;

/* access is marked as unused only after so long, because some jobs run weekly */
const UNUSED_AFTER_MS = 7 * 24 * 60 * 60 * 1000;
/* the page knows the server's time only to about a second */
const EXPIRY_CHECK_MS = 1000;
const EXPIRY_RETRY_MS = 5000;

/*
 * The results of PERMISSIONS_SQL as two maps by name:
 *
 *  users   the row of the table, and memberships: [{role, valid_until, origin}]
 *  roles   {name, grants: [{role, access, range}], memberships: [{username, valid_until, origin}]}
 */
export function arrange([userRows, roleRows, memberships, permissions]) {
	const users = new Map(userRows.map(row => [row.name, {...row, memberships: []}]));
	const roles = new Map();

	/* a predefined role can be had without being added */
	function role(name) {
		const grants = name === 'root' ? [{role: name, access: 'READWRITE', range: ALL_KEYS}] : [];

		return roles.get(name) ?? roles.set(name, {name, grants, memberships: []}).get(name);
	}

	for (const row of roleRows)
		role(row.name);
	for (const row of memberships) {
		/* a source may report groups that are no roles */
		if (row.origin === 'source' && !roles.has(row.role) && !PREDEFINED_ROLES.has(row.role))
			continue;
		role(row.role).memberships.push(row);
		users.get(row.username)?.memberships.push(row);
	}
	for (const row of permissions)
		role(row.role).grants.push({role: row.role, access: row.access, range: parseRange(row.keys)});
	return {users, roles};
}

/* The names of a role's users.  A user who has the role from both origins has two memberships. */
export function usersOf(role) {
	return [...new Set(role.memberships.map(row => row.username))];
}

/*
 * Returns a function that takes the results of PERMISSIONS_SQL.  When the first of
 * their temporary roles expires, all panels load again, until the role is gone.
 */
export function expiryTimer(signal) {
	let dueMs = Infinity;
	const timer = setInterval(() => {
		if (serverNow() < dueMs || isIdle() || document.hidden)
			return;
		dueMs = serverNow() + EXPIRY_RETRY_MS;
		dispatchEvent(new Event('changed'));
	}, EXPIRY_CHECK_MS);

	signal.addEventListener('abort', () => clearInterval(timer));
	return ([, , memberships]) => {
		const endMs = memberships.reduce((first, row) => Math.min(first, row.valid_until ?? Infinity), Infinity);

		dueMs = endMs > serverNow() ? endMs + EXPIRY_CHECK_MS : serverNow() + EXPIRY_RETRY_MS;
	};
}

/*
 * Returns isOld(since, {user, role}): has the user, the role, or the user's access
 * through the role been on record long enough to be called unused?  since is the
 * column known_since.  granted: the rows of GRANTED_SQL, which only administrators
 * and auditors can see, so nothing is old for others.
 */
export function ageCheck(granted) {
	const isRecent = time => time !== null && serverNow() - time < UNUSED_AFTER_MS;
	const recent = granted.filter(row => isRecent(row.at));
	const byUser = Map.groupBy(recent, row => row.target_user);
	const roles = new Set(recent.map(row => row.target_role));
	const extended = new Set(byUser.get(null)?.map(row => row.target_role));

	function isNew({user, role}) {
		if (user === undefined)
			return roles.has(role);
		return extended.has(role) || byUser.get(user)?.some(row => role === undefined || row.target_role === role);
	}

	return (since, subject) => reader.seesAll && since !== null && !isRecent(since) && !isNew(subject);
}

export function grantsOfUser(model, name) {
	return model.users.get(name).memberships.flatMap(({role}) => model.roles.get(role).grants);
}

/* The ranges on which the grants give this access, 'READ' or 'WRITE'. */
export function rangesWith(grants, access) {
	return grants.filter(grant => grant.access.includes(access)).map(grant => grant.range);
}

/*
 * Returns mayWrite(range), which says whether to offer changes of keys that the
 * user sees; without a range, of any key.  Where the listed roles do not explain the
 * user's access, a module or permissive mode decides, and changes are offered.
 */
export async function writeCheck(signal) {
	if (reader.isAdmin || reader.warning)
		return () => true;
	const model = arrange(await query(PERMISSIONS_SQL, {signal}));

	if (!model.users.has(reader.name))
		return () => true;
	const [read, write] = ['READ', 'WRITE'].map(access => rangesWith(grantsOfUser(model, reader.name), access));

	return range => range === undefined ? write.length > 0 :
		(covers(read, range) && covers(write, range)) || !read.some(granted => overlaps(granted, range));
}

/* ---- giving a user access to keys ---- */

/* Why the page offers no grants to this row of users; undefined if it does. */
export function obstacleToGrants({is_external: isExternal, is_qualified: isQualified}) {
	return isExternal && !isQualified ? 'This user gets roles only from the source, because the name is not ' +
		'qualified. Storing a user with this name would lock the person out. Assign the role at the source, or ' +
		'let the map give its names a prefix.' : undefined;
}

/* Throws unless this row of users can be granted a role.  GRANT stores a qualified user by itself. */
export function checkGrantee(user) {
	if (user === undefined || obstacleToGrants(user))
		throw new Error(user === undefined ? 'the user no longer exists' : obstacleToGrants(user));
}

/* The change that gives a role to this row of users, as {sql, dryRun}. */
export function roleGrant(role, user, until) {
	checkGrantee(user);
	return explained(`GRANT ${quoteName(role)} TO ${quoteName(user.name)}` + (until ? ` UNTIL ${quote(until)}` : ''));
}

/*
 * The ways to give a user an access, as {label, make(access, range)}.  The first
 * one is for this user alone.  Only a role's name can tell that, because a module
 * may give any role to users who have not been seen yet.
 */
export function waysToGrant(model, name, access, range) {
	const user = model.users.get(name);
	const own = [...new Set(user.memberships.map(({role}) => model.roles.get(role)))]
		.filter(role => !PREDEFINED_ROLES.has(role.name));
	const isPersonal = role => role.memberships.length === 1 && role.memberships[0].origin === 'granted' &&
		[name, roleNameFor(name)].includes(role.name.replace(/(?<=_role)\d+$/, ''));
	const fitting = [...model.roles.values()].filter(role => !own.includes(role) &&
		!PREDEFINED_ROLES.has(role.name) && covers(rangesWith(role.grants, access), range));

	return [
		...own.filter(isPersonal).map(extendRole),
		addRole(user, unusedRoleName(model, name)),
		...own.filter(role => !isPersonal(role)).map(extendRole),
		...fitting.map(role => ({
			label: `Grant the role ${role.name}, with all of its permissions`,
			make: () => roleGrant(role.name, user),
		})),
	];
}

/* ranges: to choose from; the first one is proposed. */
export async function grantToUser(name, access, ranges) {
	const model = arrange(await query(PERMISSIONS_SQL));

	if (!model.users.has(name))
		throw new Error('the user no longer exists');
	const ways = waysToGrant(model, name, access, ranges[0]);
	const keys = select(ranges.map((range, i) => [i, rangeText(range)]));
	const way = select(ways.map(({label}, i) => [i, label]));

	confirmChange({
		title: ['Let ', userName(name), ` ${access.toLowerCase()}`],
		fields: [field('Keys', keys), field('Role', way)],
		make: () => ways[way.value].make(access, ranges[keys.value]),
		verb: 'Grant',
	});
}

function extendRole(role) {
	const others = usersOf(role).length - 1;

	return {
		label: `Extend the role ${role.name}` + (others > 0 ? `, shared with ${plural(others, 'other user')}` : ''),
		make: (access, range) => explained(grantText(role.name, access, range)),
	};
}

function addRole(user, role) {
	function make(access, range) {
		checkGrantee(user);
		return newRole(user.name, role, [{access, range}]);
	}

	return {label: `Create the role ${role}`, make};
}

/*
 * The change that gives a user a new role with these grants, as {sql, dryRun}.
 * EXPLAIN GRANT needs a role that exists, so the dry run plans a file instead.
 */
export function newRole(user, role, grants) {
	const sql = [`CREATE ROLE ${quote(role)}`, ...grants.map(({access, range}) => grantText(role, access, range)),
		`GRANT ${quote(role)} TO ${quoteName(user)}`].join(';\n');
	const file = `MANAGE ROLES LIKE ${quote(role)}; CREATE USER ${quoteName(user)}; ${sql}`;

	return {sql, dryRun: `EXPLAIN APPLY PERMISSIONS ${quote(file)}`};
}

/* The name is also the pattern of a dry run, so it must match no other role. */
export function unusedRoleName(model, user) {
	const stem = roleNameFor(user);
	const isTaken = name => {
		const pattern = new RegExp(`^${name.replaceAll('_', '.')}$`, 'su');

		return [...model.roles.keys()].some(role => pattern.test(role));
	};
	let name = stem;

	for (let n = 2; isTaken(name); n++)
		name = stem + n;
	return name;
}

function roleNameFor(user) {
	return user.replace(/[^a-z0-9-]/gi, '_') + '_role';
}

function grantText(role, access, range) {
	return `GRANT ${access} ON ${rangeText(range)} TO ${quoteName(role)}`;
}

/* ---- roles ---- */

/* Without a range, the dialog asks for one. */
export function grantToRole(role, range) {
	const access = select(['READ', 'WRITE', 'READWRITE']);
	const kind = select([['prefix', 'All keys that begin with'], ['key', 'Only the key']]);
	const key = textInput({placeholder: '/app/', autofocus: true});
	const typed = () => key.value && (kind.value === 'key' ? keyRange : prefixRange)(bytesOf(key.value));

	confirmChange({
		title: ['Extend the role ', el('bdi.name', role)],
		fields: [field('Access', access), !range && [field('Keys', kind), field('Key or prefix', key)]],
		make: () => range || typed() ? explained(grantText(role, access.value, range ?? typed())) : null,
		verb: 'Grant',
	});
}

export function revokeFromRole({role, access, range}) {
	confirmRemoval('Revoke a permission', 'Revoke',
		`REVOKE ${access} ON ${rangeText(range)} FROM ${quoteName(role)}`);
}

/* roles: names, and users: rows of users, to choose from; the first ones are proposed. */
export function grantRole(roles, users) {
	const role = select(roles.map(name =>
		[name, PREDEFINED_ROLES.has(name) ? `${name}: ${PREDEFINED_ROLES.get(name)}` : name]));
	const who = userFields(users);
	const until = expiryFields();

	confirmChange({
		title: 'Grant a role',
		fields: [field('Role', role), who.fields, until.fields],
		make: () => role.value && who.value() && until.value() !== null ?
			roleGrant(role.value, who.value(), until.value()) : null,
		verb: 'Grant',
	});
}

/* The choice among rows of users, with a search if there are several.  value() is undefined if none matches. */
function userFields(users) {
	const search = textInput({type: 'search', placeholder: 'Name or label', oninput: narrow});
	const choice = select([]);
	const chosen = el('div');
	const value = () => users[choice.value];

	function narrow() {
		setChoices(choice, users.flatMap(({name}, i) => userMatches(name, search.value) ? [[i, userText(name)]] : []));
		describe();
	}

	/* a narrow select cuts off the label, so it is repeated */
	function describe() {
		const name = value()?.name;

		put(chosen, name === undefined ? notice('info', 'No user matches the search.') :
			labelOf(name)?.label_is_ambiguous ? notice('warning', userName(name),
				el('p', 'Another user has this label or name. Check the name at the source before you grant a role.')) :
			userLabel(name));
	}

	choice.addEventListener('input', describe);
	narrow();
	return {fields: [users.length > 1 && field('Search', search), field('User', choice), chosen], value};
}

/* value() is the text for UNTIL: '' for a permanent grant, and null while the time is incomplete. */
function expiryFields() {
	const period = select([['', 'No expiration'], '30 minutes', '1 hour', '2 hours', '8 hours', '7 days', '30 days',
		['time', 'Until a time…']]);
	const time = el('input', {type: 'datetime-local', step: 1});
	const timeField = field('Until', time, `In your time zone, ${Intl.DateTimeFormat().resolvedOptions().timeZone}.`);

	function value() {
		const date = new Date(time.value);

		if (period.value !== 'time')
			return period.value;
		return isNaN(date) ? null : date.toISOString().replace(/T(.{8}).*/, ' $1+00');
	}

	timeField.hidden = true;
	period.addEventListener('input', () => timeField.hidden = period.value !== 'time');
	return {fields: [field('For', period), timeField], value};
}

export function revokeRole({role, username}) {
	confirmRemoval('Revoke a role', 'Revoke', `REVOKE ${quoteName(role)} FROM ${quoteName(username)}`);
}

/* ---- authentication ---- */

/* If root exists, the second statement gives it the password that was typed. */
export function enableAuthentication() {
	const password = passwordFields('For the user root, who has full access.');
	const mode = select([
		['AUTH ENABLE PERMISSIVE', 'Permissive: only record what would be refused'],
		['AUTH ENABLE', 'On: refuse every client that lacks a permission'],
	]);

	confirmChange({
		title: 'Turn authentication on',
		text: 'If clients already use this server, begin with permissive mode. It protects no keys, ' +
			'but shows which roles they need.',
		fields: [password.fields, field('Mode', mode)],
		make: () => password.value() ? withPassword(password.value(), constant =>
			`CREATE USER IF NOT EXISTS root PASSWORD ${constant} IN ROLE root;\n` +
			`ALTER USER root PASSWORD ${constant};\n${mode.value}`) : null,
		verb: 'Turn on',
		isRemoval: true,
	});
}
