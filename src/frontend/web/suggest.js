/*
 * suggest.js
 *    The table on a user's page in which an administrator chooses the grants of a new role.
 *
 * SUGGEST GRANTS returns groups of used keys, each with several levels.  Groups for
 * which the server has preselected the same directory share a row until it is split.
 */
import {query, user} from './api.js';
import {confirmChange} from './change.js';
import {el, put} from './dom.js';
import {covers, parseRange, quoteName} from './keyrange.js';
import {PERMISSIONS_SQL, PREDEFINED_ROLES, arrange, checkGrantee, newRole, unusedRoleName} from './permissions.js';
import {
	badge, button, count, empty, literal, muted, notice, plural, queryPanel, select, sentence, table, userName,
} from './widgets.js';

/* The choices of a row, besides the text of a directory that all its groups have. */
const NOTHING = 'nothing';
const AS_USED = 'as used';
const EACH_DIRECTORY = 'each directory';
/* a cell has at most so many examples of keys */
const SHOWN = 2;

export function suggestion(name, signal) {
	try {
		const sql = `SUGGEST GRANTS FOR USER ${quoteName(name)}`;

		return queryPanel({sql, signal, render: candidates => chooser(name, candidates)});
	} catch (error) {
		return notice('info', error.message);
	}
}

function chooser(name, candidates) {
	/* the page never proposes the role root */
	const groups = [...Map.groupBy(candidates.filter(({access}) => access !== 'root'), c => c.key_group).values()];
	const place = el('div.suggestion');
	/* shared by all drawings, so that "Show more" lasts */
	const view = {length: 50};
	let rows = [...Map.groupBy(groups, foldingKey).values()].map(own => ({groups: own, choice: preselection(own[0])}));

	function draw(focused) {
		const grants = grantsOf(rows);
		const create = button('Create the role…', () => createRole(name, grants), 'primary',
			{disabled: grants.length === 0});

		put(place, table([
			['Recorded use', row => [usedText(row),
				row.groups.length > 1 && button('Split', () => split(row), 'quiet')]],
			['Grant', row => [levelSelect(row, () => draw(row)), noteFor(row, grants)]],
			['Effect', row => [otherKeys(chosen(row)), otherUsers(chosen(row))]],
		], rows, null, view),
		el('footer.padded', muted(`The role would have ${plural(grants.length, 'grant')}. ` +
			'Restart the application once first, so that its startup requests are recorded.'), user.isAdmin && create));
		place.querySelectorAll('select')[rows.indexOf(focused)]?.focus();
	}

	function split(row) {
		const parts = row.groups.map(group => ({groups: [group], choice: row.choice}));

		for (const part of parts.filter(({groups: own, choice}) => !choicesOf(own).has(choice)))
			part.choice = part.groups[0].find(c => c.level === '1')?.keys ?? AS_USED;
		rows = rows.flatMap(other => other === row ? parts : other);
		draw(parts[0]);
	}

	if (rows.length === 0)
		return empty('Nothing to suggest', 'No recorded request of this user needs a permission on keys.');
	draw();
	return place;
}

/* ---- groups and their levels ---- */

/* The choice that stands for the server's preselection. */
function preselection(group) {
	const first = group.find(c => c.preselected);

	return first === undefined ? NOTHING : first.level === '0' ? AS_USED : first.keys;
}

/* Groups with the same result share a row, such as the reads and the writes in one directory. */
function foldingKey(group) {
	const choice = preselection(group);
	const directory = group.find(c => c.level === '1')?.keys ?? group[0].key_group;

	return [NOTHING, AS_USED].includes(choice) ? `${choice} ${directory}` : choice;
}

function narrowest(group) {
	return group.filter(c => c.level === group[0].level);
}

/* The candidates that a row's choice selects. */
function chosen({groups, choice}) {
	return groups.flatMap(group => choice === AS_USED ? narrowest(group) :
		group.filter(c => choice === EACH_DIRECTORY ? c.level === '1' : c.level !== '0' && c.keys === choice));
}

/* A map from the choices that these groups have in common to their labels, narrowest first. */
function choicesOf(groups) {
	const distinct = choice => new Set(chosen({groups, choice}).map(c => c.keys));
	const used = distinct(AS_USED);
	const asUsed = used.size > 1 ? `Only the ${count(used.size)} keys or ranges` : [...used][0] ?? 'This role';
	const directories = distinct(EACH_DIRECTORY);
	const common = groups[0].filter(({keys, level}) =>
		level !== '0' && groups.every(group => group.some(c => c.level !== '0' && c.keys === keys)));

	return new Map([
		[NOTHING, 'Nothing'],
		...groups.some(group => group[0].level === '0') ? [[AS_USED, asUsed]] : [],
		...directories.size > 1 ? [[EACH_DIRECTORY, `Their ${count(directories.size)} directories`]] : [],
		...common.map(({keys}) => [keys, keys]),
	]);
}

/* The new role's grants, as {access, range}, without those that a wider one includes.  A role has no range. */
function grantsOf(rows) {
	const all = rows.flatMap(chosen).map(({access, keys}) => ({access, keys, range: parseRange(keys)}));
	const needed = all.filter(grant => !all.some(other => includes(other, grant) && !includes(grant, other)));

	return [...Map.groupBy(needed, ({access, keys}) => keys ?? access).values()].map(same => ({
		access: same.some(({access}) => access !== same[0].access) ? 'READWRITE' : same[0].access,
		range: same[0].range,
	}));
}

function includes(outer, inner) {
	return outer.range !== null && inner.range !== null && outer.access.includes(inner.access) &&
		covers([outer.range], inner.range);
}

/* ---- cells ---- */

function usedText({groups}) {
	const used = groups.flatMap(narrowest);
	const keys = [...new Set(used.map(c => c.keys))];
	/* the candidates for written keys are READWRITE */
	const verbs = ['READ', 'WRITE'].filter(access => used.some(c => c.access.endsWith(access)));

	if (keys[0] === null)
		return [literal(used[0].access), el('small', `For ${PREDEFINED_ROLES.get(used[0].access)}`)];
	return [
		el('div.chips', verbs.map(access => badge('info', access.toLowerCase()))),
		keys.slice(0, SHOWN).map(text => el('div', literal(text))),
		keys.length > SHOWN && el('div.muted', `and ${count(keys.length - SHOWN)} more`),
	];
}

function levelSelect(row, redraw) {
	const choices = [...choicesOf(row.groups)];
	const element = select(choices.map(([, label], i) => [i, label]));

	element.selectedIndex = choices.findIndex(([choice]) => choice === row.choice);
	element.ariaLabel = `Grant for ${row.groups[0][0].keys ?? row.groups[0][0].access}`;
	element.addEventListener('change', () => {
		[row.choice] = choices[element.selectedIndex];
		redraw();
	});
	return element;
}

/* Candidates may overlap, and then their sum is only a bound. */
function otherKeys(candidates) {
	return [...Map.groupBy(candidates.filter(c => c.keys !== null), c => c.access)].map(([access, all]) => {
		const own = [...new Map(all.map(c => [c.keys, c])).values()];
		const sum = own.reduce((total, c) => total + Number(c.other_keys), 0);
		const isBound = own.length > 1 || own[0].is_approximate;
		const keys = sum === 0 ? 'no other stored key' : (isBound ? 'up to ' : '') + plural(sum, 'other stored key');

		return el(sum === 0 ? 'div.muted' : 'div.name', `Can ${access.replace('READWRITE', 'read and write').toLowerCase()} ${keys}`);
	});
}

/* Each list takes one line until it is opened. */
function otherUsers(candidates) {
	return [['Used by ', 'used_by'], ['Granted to ', 'granted_to']].map(([title, column]) => {
		const lists = [...new Set(candidates.map(c => c[column]).filter(Boolean))];

		return lists.length > 0 && el('details', el('summary', title, el('bdi', lists.join('; '))));
	});
}

function noteFor(row, grants) {
	const isCovered = ({access, keys}) => grants.some(grant => includes(grant, {access, range: parseRange(keys)}));
	const used = row.groups.flatMap(narrowest);
	const notes = (row.choice === NOTHING ? used : chosen(row)).map(c => c.note).filter(Boolean);

	if (row.choice === NOTHING && used.every(isCovered))
		return el('small', 'Another grant includes these keys.');
	/* a preselected candidate has a note only if its name is generated */
	return [row.choice === NOTHING && badge('warning', 'not granted'),
		chosen(row).some(c => c.preselected && c.note) && badge('warning', 'may stop working'),
		[...new Set(notes)].map(note => el('small', sentence(note)))];
}

/* ---- the role ---- */

/* The role gets a new name, because an existing role would keep its wider grants. */
async function createRole(name, grants) {
	const model = arrange(await query(PERMISSIONS_SQL));
	const role = unusedRoleName(model, name);
	const onKeys = grants.filter(({range}) => range !== null);
	const predefined = grants.filter(({range}) => range === null).map(({access}) => access);
	const {sql, dryRun} = onKeys.length > 0 ? newRole(name, role, onKeys) : {};
	const more = predefined.map(other => `GRANT ${quoteName(other)} TO ${quoteName(name)}`);

	confirmChange({
		title: ['A new role for ', userName(name)],
		text: 'The user keeps all present roles until you revoke them.' +
			(dryRun && more.length > 0 ? ' The dry run does not include the predefined roles.' : ''),
		make() {
			checkGrantee(model.users.get(name));
			return {sql: [sql ?? [], more].flat().join(';\n'), dryRun};
		},
		verb: 'Create',
	});
}
