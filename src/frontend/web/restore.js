/*
 * restore.js
 *    The dialogs for RESTORE and UNDO REVISION.
 *
 * Neither can be confirmed before its dry run has succeeded, and neither changes
 * a key that was written after the dry run.
 */
import {confirmChange, explained} from './change.js';
import {el} from './dom.js';
import {bytesOf, quote, rangeText} from './keyrange.js';
import {badge, count, field, keyName, muted, notice, plural, sentence, table, textInput} from './widgets.js';

/* the actions of a dry run, with the destructive ones first: [action, level, outcome] */
const ACTIONS = [
	['delete', 'error', 'deleted'],
	['update', 'warning', 'overwritten'],
	['skip', 'info', 'left alone'],
	['create', 'ok', 'brought back'],
];
/* a longer list of keys starts out closed */
const OPEN_KEYS = 5;

/* Return a key or a folder to an earlier state.  Without a revision, the dialog asks for one or for a time. */
export function restoreTo(range, revision) {
	const point = textInput({value: revision, placeholder: 'YYYY-MM-DD HH:MM:SS.sss'});

	function make() {
		const typed = point.value.trim().replace(/ UTC$/, '');
		/* the page writes revisions with commas */
		const target = /^\d[\d,]*$/.test(typed) ? `REVISION ${typed.replaceAll(',', '')}` : `TIME ${quote(typed)}`;

		return typed ? explained(`RESTORE ${rangeText(range)} TO ${target}`, 'EXPLAIN VERBOSE') : null;
	}

	confirmChange({
		title: ['Restore ', keyName(range.begin)],
		text: revision ? `The key is restored to the value that it had at revision ${count(revision)}.` :
			'The folder returns to an earlier state, which discards later writes. ' +
			'To keep them, undo a single change instead.',
		fields: revision ? [] : [field('Time (UTC) or revision', point)],
		make,
		review: (rows, sql) => review(rows, `${sql} IF REVISION ${BigInt(rows.at(-1).mod_revision)}`),
		report,
		verb: 'Restore',
	});
}

/* Take back what one revision did. */
export function undo(revision) {
	confirmChange({
		title: `Undo revision ${count(revision)}`,
		text: 'This reverts the whole revision, so you need access to all of its keys, even in other folders. ' +
			'Keys that have changed since are left alone.',
		make: () => explained(`UNDO REVISION ${BigInt(revision)}`, 'EXPLAIN VERBOSE'),
		review,
		report,
		verb: 'Undo',
	});
}

/* For confirmChange(): the keys of a dry run, grouped by what happens to them.  The last row has the totals. */
function review(rows, sql) {
	const groups = Map.groupBy(rows, row => row.action);
	const hasEffect = rows.slice(0, -1).some(row => row.action !== 'skip');
	const group = (keys, level, outcome) => keys && el('details.outcome', {open: keys.length <= OPEN_KEYS},
		el('summary', badge(level, `${plural(keys.length, 'key')} will be ${outcome}`)),
		table([
			['Key', row => keyName(bytesOf(row.key))],
			['Note', row => muted(row.reason ??
				(row.restored_revision && `from revision ${count(row.restored_revision)}`)), 'number'],
		], keys));

	return {
		content: [
			!hasEffect && notice('info', 'This would change nothing.'),
			ACTIONS.map(([action, ...words]) => group(groups.get(action), ...words)),
			rows.warnings.map(warning => el('p.muted.small', sentence(warning))),
		],
		sql: hasEffect ? sql : null,
	};
}

/* What the statement has really done, which may be less than in the dry run. */
function report([{rows: [[created, updated, deleted, skipped]]}]) {
	const totals = {create: created, update: updated, delete: deleted, skip: skipped};

	return ACTIONS.toReversed().filter(([action]) => totals[action] > 0)
		.map(([action, , outcome]) => `${plural(totals[action], 'key')} ${outcome}`).join(', ') ||
		'nothing has changed';
}
