/*
 * access.js
 *    The view Access: the tree of keys, with the roles or users that reach each row.
 *
 * A cell shows what roles permit, and whether the record of use has such a
 * request.  The tree also has the keys that permissions name, so that a grant
 * is seen before its first key exists.
 */
import {query, user} from './api.js';
import {address, el, escaped, link} from './dom.js';
import {
	ALL_KEYS, bytesOf, covers, directoriesOf, intersection, overlaps, parseRange, quoteName, rangeText,
} from './keyrange.js';
import {loadLabels, userMatches, userText} from './labels.js';
import {
	GRANTED_SQL, PERMISSIONS_SQL, PREDEFINED_ROLES, ageCheck, arrange, expiryTimer, grantToRole, grantToUser,
	grantsOfUser, rangesWith, revokeFromRole, usersOf,
} from './permissions.js';
import {TREE_SQL, arrowKeys, branchButton, leafLabel, treeOf} from './tree.js';
import {
	badge, button, count, dialog, empty, heading, keyName, listing, literal, muted, notice, panel, permission, plural,
	queryPanel, roleLink, source, switcher, table, textInput, usageTime, userLabel, userLink, userName,
} from './widgets.js';

const ACCESSES = ['READ', 'WRITE'];
/* a snapshot contains all values, so the view shows its role as a reader */
const SNAPSHOT = {role: 'clav_snapshot', access: 'READ', range: ALL_KEYS};
/* a row names so many roles or users; its dialog has all */
const MAX_CELLS = 8;
/* of a longer record of use the page reads nothing, and so marks nothing as unused */
const MAX_USES = 50000;
const USAGE_SQL = `SELECT username, access, keys, last_used FROM usage
WHERE username IS NOT NULL AND (keys IS NOT NULL OR access = '${SNAPSHOT.role}') LIMIT ${MAX_USES + 1}`;
const RBAC_SQL = "SELECT 1 FROM settings WHERE name = 'rbac' AND value <> default_value";
const ACCESS_SQL = [PERMISSIONS_SQL, USAGE_SQL, RBAC_SQL, GRANTED_SQL].join(';\n');

export function show(parameters, signal) {
	const byUser = parameters.get('by') === 'users';
	const prefix = parameters.get('prefix') ?? '';
	const scope = prefix ? {prefix} : {};
	const by = byUser ? {by: 'users'} : {};
	const root = Object.assign(treeOf(bytesOf(prefix)), {omitted: directoriesOf(bytesOf(prefix)).at(-1)?.length});
	const keyFilter = textInput({
		type: 'search', value: prefix, placeholder: 'Key or prefix', 'aria-label': 'Key or prefix', size: 20,
	});
	const filter = textInput({
		type: 'search', value: parameters.get('name') ?? '', size: 10,
		placeholder: byUser ? 'Filter users' : 'Filter roles', 'aria-label': 'Filter',
		oninput: () => draw(),
	});
	const grid = el('div.access');
	const replace = arrowKeys(grid, 'tr');
	const awaitExpiry = expiryTimer(signal);
	let subjects = [];

	async function load() {
		const [results] = await Promise.all([query(ACCESS_SQL, {signal}), root.reload(signal), loadLabels()]);

		awaitExpiry(results);
		subjects = subjectsOf(modelOf(results), results[4], byUser, ageCheck(results[6]));
		draw();
		return {isUseUnknown: results[4].length > MAX_USES, isRbacOff: results[5].length > 0};
	}

	function draw() {
		const wanted = subjects.filter(subject =>
			byUser ? userMatches(subject.name, filter.value) : subject.name.includes(filter.value));
		const isWanted = item => filter.value === '' || item.more || reaching(wanted, item.range).length > 0;

		addGrantedKeys(root, wanted.flatMap(subject => subject.grants));
		replace(wanted.length === 0 ?
			empty('Nothing to show', 'Change the filter, or look under ', link('users', {}, 'Users and roles'), '.') :
			el('table',
				el('thead', el('tr',
					['Keys', byUser ? 'Users with access' : 'Roles with access', user.seesAll && 'In total']
						.map(title => title && el('th', {scope: 'col'}, title)))),
				el('tbody', [root, ...[...root.visible()].filter(isWanted)].map(item =>
					accessRow(item, rowTitle(item, signal, draw), wanted, subjects)))));
	}

	function onsubmit(event) {
		event.preventDefault();
		location.hash = address('access',
			{...by, ...keyFilter.value && {prefix: keyFilter.value}, ...filter.value && {name: filter.value}});
	}

	return [
		heading('Access',
			prefix ? ['Keys that begin with ', keyName(root.path), '. ', link('access', by, 'Show all')] :
			user.seesAll ? 'Choose a row to see exactly who has access, or a name to see why.' :
			'What your roles permit. Choose a name to see why.',
			switcher('Show', 'access', [['Roles', scope, !byUser], ['Users', {by: 'users', ...scope}, byUser]]),
			el('form', {onsubmit, role: 'search'}, keyFilter), filter),
		el('section.card', panel({load, signal, render: ({isUseUnknown, isRbacOff}) => [
			isRbacOff && notice('warning', 'The setting rbac is off: modules may allow more than these marks show.'),
			isUseUnknown && notice('info', 'The usage record is too large for this page to mark unused access.'),
			grid, legend(),
		]}), source(`${ACCESS_SQL};\n\n${TREE_SQL}`)),
	];
}

/* Users and roles as arrange() returns them, with the access that a snapshot gives. */
function modelOf(results) {
	const model = arrange(results);

	model.roles.get(SNAPSHOT.role)?.grants.push(SNAPSHOT);
	return model;
}

/*
 * Roles or users, as {name, isUser, grants, uses, isOld(grant)}.  uses is null if they
 * are not known.  Only an old grant can be marked as unused.
 */
function subjectsOf(model, usage, byUser, isOld) {
	const useOf = row => row.keys === null ? {...row, ...SNAPSHOT, keys: rangeText(ALL_KEYS)} :
		{...row, range: parseRange(row.keys)};
	const uses = Map.groupBy(usage.map(useOf), row => row.username);
	const sinceOf = name => model.users.get(name)?.known_since ?? null;
	const start = [...model.users.keys()].map(sinceOf).filter(Boolean).sort((a, b) => a - b)[0];
	const isKnown = usage.length <= MAX_USES && start !== undefined;
	/* in data format 8, the roles that a module gives are not listed */
	const ofOthers = [...uses].flatMap(([name, rows]) => model.users.has(name) ? [] : rows);

	if (byUser) {
		return [...model.users.keys()].map(name => ({
			name, isUser: true, grants: grantsOfUser(model, name), uses: isKnown ? uses.get(name) ?? [] : null,
			isOld: ({role}) => isOld(sinceOf(name), {user: name, role}),
		}));
	}
	return [...model.roles.values()]
		.filter(role => role.grants.length > 0 || !PREDEFINED_ROLES.has(role.name))
		.map(role => ({
			...role,
			uses: isKnown && user.seesAll ?
				ofOthers.concat(usersOf(role).flatMap(name => uses.get(name) ?? [])) :
				null,
			isOld: () => [start, ...usersOf(role).map(sinceOf)]
				.every(since => isOld(since, {role: role.name})),
		}));
}

function addGrantedKeys(node, grants) {
	const below = grants.filter(({range}) => range.begin.startsWith(node.path) && range.begin !== node.path);

	for (const {range} of below)
		node.childFor(range.begin, range);
	for (const child of node.children.values()) {
		if (child.isOpen)
			addGrantedKeys(child, below);
	}
}

/* ---- the table ---- */

/* wanted: the subjects that pass the filter.  The number of users ignores the filter. */
function accessRow(item, title, wanted, subjects) {
	if (item.more)
		return el('tr', el('th', {scope: 'row'}, title), el('td', {colspan: 2}));
	const found = reaching(wanted, item.range);
	/* others have no dialog that lists the rest */
	const shown = user.seesAll ? abridged(found, item.range) : found;
	const hidden = found.filter(subject => !shown.includes(subject));
	const {true: whole = [], false: partial = []} = Object.groupBy(hidden, subject => hasAll(subject, item.range));
	const nwriters = partial.filter(subject => mayWrite(subject, item.range)).length;
	const total = totalOf(reaching(subjects, item.range), item.range);
	const choose = () => whoHasAccess(item.range);

	return el('tr', {onclick: user.seesAll && (({target}) => target.closest('button') || choose())},
		el('th', {scope: 'row'}, title),
		el('td', el('div.cells', shown.map(subject => cell(subject, item)), found.length === 0 && muted('none'),
			whole.length > 0 && muted(`+ ${count(whole.length)} more`),
			partial.length > 0 && el('span.muted.partly',
				`${count(partial.length)} more can access only some of these keys`,
				nwriters > 0 && ` (${count(nwriters)} can write)`))),
		user.seesAll && el('td.actions', button(total.map((text, i) => el(i ? 'small' : 'span', text)), choose,
			'quiet.totals', {
				'data-id': `who ${item.id}`,
				'aria-label': `${total.join(', ')} with access to ${rangeText(item.range)}`,
			})));
}

/* One or two texts on the known users among these roles or users.  Modules may admit further users. */
function totalOf(subjects, range) {
	const countUsers = list => new Set(list.flatMap(subject => subject.isUser ? subject.name : usersOf(subject))).size;
	const nwhole = countUsers(subjects.filter(subject => hasAll(subject, range)));
	const npartial = countUsers(subjects) - nwhole;

	/* without enforcement, roles keep nobody out */
	if (user.name === '' || user.warning)
		return ['everybody'];
	return [plural(nwhole, 'known user'), ...npartial > 0 ? [`${count(npartial)} more in part`] : []];
}

/* Can the role or user read, or else write, every key of the range? */
function hasAll({grants}, range) {
	return ACCESSES.some(access => covers(rangesWith(grants, access), range));
}

/*
 * If many subjects have only a part of the range, they are left to the rows below it.
 * Writers come first, so that a crowded row does not look read-only.
 */
function abridged(subjects, range) {
	if (subjects.length <= MAX_CELLS)
		return subjects;
	const whole = subjects.filter(subject => hasAll(subject, range));

	return (subjects.length - whole.length >= MAX_CELLS && whole.length > 0 ? whole : subjects)
		.toSorted((a, b) => mayWrite(b, range) - mayWrite(a, range)).slice(0, MAX_CELLS - 1);
}

function mayWrite({grants}, range) {
	return rangesWith(grants, 'WRITE').some(granted => overlaps(granted, range));
}

/*
 * The subjects with access to any key of the range.  The most specific come first:
 * grants on exactly this range, then on a part of it, then those that it inherits.
 */
function reaching(subjects, range) {
	const distance = granted => !overlaps(granted, range) ? Infinity : !covers([granted], range) ? 1 :
		covers([range], granted) ? 0 : 2 + range.begin.length / (granted.begin.length + 1);
	const nearest = ({grants}) => grants.reduce((least, grant) => Math.min(least, distance(grant.range)), Infinity);

	return subjects.map(subject => [nearest(subject), subject]).filter(([rank]) => rank < Infinity)
		.sort(([a], [b]) => a - b).map(([, subject]) => subject);
}

function rowTitle(item, signal, redraw) {
	if (item.parent === null) {
		const isEmpty = user.isAdmin && ![...item.children.values()].some(child => child.hasKeys);

		return el('span.node.top', item.path === '' ? 'All keys' : ['The whole prefix', isEmpty && muted('no keys')]);
	}
	if (item.more)
		return branchButton(item, signal, redraw);
	const title = item.isDirectory ? branchButton(item, signal, redraw) : leafLabel(item);

	title.title = escaped(rangeText(item.range));
	/* others may just be unable to read the keys */
	if (user.isAdmin && item.isEmpty)
		title.append(muted('no keys'));
	return title;
}

/* What the subject may do in the range: [{access, isPartial, isUnused}]. */
function accessesOf({grants, uses, isOld}, range) {
	return ACCESSES.flatMap(access => {
		const parts = rangesWith(grants, access).filter(granted => overlaps(granted, range))
			.map(granted => intersection(granted, range));
		const isUsed = use => use.access === access && parts.some(part => overlaps(part, use.range));
		const hasOldGrant = () => grants.some(grant =>
			grant.access.includes(access) && overlaps(grant.range, range) && isOld(grant));

		return parts.length === 0 ? [] :
			{access, isPartial: !covers(parts, range), isUnused: uses !== null && !uses.some(isUsed) && hasOldGrant()};
	});
}

function cell(subject, node) {
	const accesses = accessesOf(subject, node.range);
	const words = accesses.map(wordsFor).join(', ');
	const text = subject.isUser ? userText(subject.name) : subject.name;

	return button([el('span.marks', accesses.map(mark)), el('bdi', subject.name),
		subject.isUser && userLabel(subject.name)],
		() => explain(subject, node.range), 'cell', {
			'data-id': JSON.stringify([node.id, subject.name]),
			'aria-label': `${text}, ${rangeText(node.range)}: ${words}`,
			title: `${text}: ${words}`,
		});
}

function wordsFor({access, isPartial, isUnused}) {
	return `${isPartial ? 'partly ' : ''}${access.toLowerCase()}${isUnused ? ' (unused)' : ''}`;
}

function mark({access, isPartial, isUnused}) {
	return el(`span.mark.${access.toLowerCase()}.${isPartial ? 'partial' : ''}.${isUnused ? 'unused' : ''}`,
		{'aria-hidden': 'true'}, access[0]);
}

function legend() {
	return el('ul.legend', [
		[{access: 'READ'}, 'may read'],
		[{access: 'WRITE'}, 'may write'],
		[{access: 'READ', isPartial: true}, 'partly: only some of the keys'],
		...user.seesAll ? [[{access: 'READ', isUnused: true}, 'unused, after at least a week on record']] : [],
	].map(([example, text]) => el('li', mark(example), text)));
}

/* ---- the explanation of a row ---- */

/* The server's list also has the ways that need no permission on the keys. */
function whoHasAccess(range) {
	const list = listing();
	const ways = rows => rows.map(row => el('div.way', row.role ? roleLink(row.role) : el('span'),
		el('span', permission(row.access, row.keys), row.via !== 'permission' && el('small', row.via))));

	function render(rows) {
		const {true: compacting, false: others = []} =
			Object.groupBy(rows, row => Boolean(row.user) && row.via.startsWith('compaction'));
		const users = [...Map.groupBy(others, row => row.user)].map(([name, own]) => ({name, rows: own}));

		return [list.show([
			['User', ({name}) => name ? userLink(name) : muted('others'), 'who', ({name}) => name],
			['Role and permission', entry => ways(entry.rows), '', entry => entry.rows[0].role],
		], users, muted('Nobody.')),
		compacting && [el('h3', 'Can remove earlier values by compaction'),
			el('p.chips', compacting.map(row => el('span', userLink(row.user))))]];
	}

	dialog(['Who has access to ', literal(rangeText(range))], (close, signal) => el('div.body', list.filter,
		queryPanel({sql: `EXPLAIN WHO CAN READWRITE ${rangeText(range)}`, render, signal})), 'wide');
}

/* ---- the explanation of a cell ---- */

function explain(subject, range) {
	const title = [subject.isUser ? ['User ', userName(subject.name)] : ['Role ', el('bdi.name', subject.name)], ' on ',
		literal(rangeText(range))];

	dialog(title, (close, signal) => el('div.body',
		subject.isUser ? ACCESSES.map(access => explainUser(subject.name, access, range, signal)) :
			explainRole(subject.name, range, signal),
		subject.uses && [el('h3', 'Recorded usage'), table([
			!subject.isUser && ['User', use => userLink(use.username)],
			['Access', use => permission(use.access, use.keys)],
			['Last used', use => usageTime(use.last_used)],
		], subject.uses.filter(use => overlaps(use.range, range)), muted('None.'))]), 'wide');
}

function explainUser(name, access, range, signal) {
	const grant = () => grantToUser(name, access, [range]);

	return queryPanel({
		sql: `EXPLAIN ACCESS ${quoteName(name)} ${access} ${rangeText(range)}`,
		signal,
		render(rows) {
			const decision = rows.at(-1).effect;

			return [
				el('div.decision', el('h3', access === 'READ' ? 'Reading' : 'Writing'),
					decisionBadge(decision),
					user.isAdmin && decision.startsWith('DENIED: nothing covers') && button('Grant…', grant)),
				table([
					['Role', row => row.role && el('bdi.name', row.role)],
					['Permission', row => permission(row.access, row.keys)],
					['Effect', row => row.effect],
				], rows),
			];
		},
	});
}

/* The last row of EXPLAIN ACCESS may deny the request, and still name a way to the keys. */
function decisionBadge(decision) {
	if (decision.startsWith('PERMITTED'))
		return badge('ok', 'permitted');
	return /^DENIED except| \(but /.test(decision) ? badge('warning', 'denied, with exceptions') :
		badge('error', 'denied');
}

function explainRole(name, range, signal) {
	return queryPanel({
		sql: PERMISSIONS_SQL,
		signal,
		render(...results) {
			const role = modelOf(results).roles.get(name) ?? {grants: [], memberships: []};
			const mayChange = user.isAdmin && name !== 'root';

			return [
				el('div.decision', el('h3', 'Permissions on these keys'),
					mayChange && button('Grant…', () => grantToRole(name, range))),
				table([
					['Permission', grant => permission(grant.access, rangeText(grant.range))],
					['Effect', grant => covers([grant.range], range) ? 'covers all' : 'covers a part'],
					['', grant => mayChange && grant !== SNAPSHOT &&
						button('Revoke…', () => revokeFromRole(grant)), 'actions'],
				], role.grants.filter(grant => overlaps(grant.range, range)), muted('None.')),
				el('h3', plural(usersOf(role).length, 'user')),
				el('p.chips', usersOf(role).map(holder => el('span', userLink(holder)))),
			];
		},
	});
}
