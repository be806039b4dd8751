/*
 * change.js
 *    The dialog through which every button changes something.
 *
 * The dialog shows the statement, and the result of a dry run if there is one.
 * The statement is sent only when the user confirms, and exactly as it is shown.
 */
import {query, run} from './api.js';
import {el, put} from './dom.js';
import {quote} from './keyrange.js';
import {
	badge, button, dialog, failure, literal, loading, muted, notice, permission, sentence, statement,
	table, toast, usageTime, userName,
} from './widgets.js';

/* a dry run waits until the user has stopped typing */
const DRY_RUN_DELAY_MS = 250;
const EFFECT_LEVELS = {'breaks': 'error', 'may break': 'warning', 'loses': 'warning', 'gains': 'ok'};

/*
 * Open the dialog.
 *
 *  title, text   what the change is for
 *  fields        inputs; each change of one calls make() again
 *  make()        returns {sql, dryRun, shown}, or null while the fields are
 *                incomplete.  dryRun: an EXPLAIN.  shown: sql without its password
 *  review(rows, sql)  for a dry run that is not about permissions, and must succeed.
 *                Returns {content, sql}: what to show, and the final statement,
 *                which is null if there is nothing to do
 *  report(results)  the text of the message after success, instead of the statement
 *  verb          for the button
 *  isRemoval     the change takes something away
 *  onDone()      called after success
 *  advise(error, update)  may return elements that help after an error
 */
export function confirmChange({title, text, fields = [], make, review, report, verb, isRemoval, onDone, advise}) {
	dialog(title, (close, signal) => {
		const preview = el('div');
		const effects = el('div', {'aria-live': 'polite'});
		const problem = el('div');
		const submit = el(`button.button.${isRemoval ? 'danger' : 'primary'}`, {type: 'submit'}, verb);
		const inputs = el('fieldset', {oninput: update}, fields);
		let change = null;

		function update() {
			put(problem);
			try {
				change = make();
			} catch (error) {
				change = null;
				put(problem, failure(error));
			}
			put(preview, change && [el('h3', 'Statement'), statement(change.shown ?? change.sql)]);
			put(effects, change?.dryRun && [el('h3', 'Dry run'), loading('Checking the effects')]);
			submit.disabled = !change || Boolean(change.dryRun);
			if (change?.dryRun)
				setTimeout(tryOut, DRY_RUN_DELAY_MS, change);
		}

		/* a failed dry run of permissions forbids nothing: the change itself is checked again */
		async function tryOut(tried) {
			if (tried !== change || signal.aborted)
				return;
			const [rows, error] = await query(tried.dryRun, {signal}).catch(caught => [null, caught]);

			if (tried !== change)
				return;
			const reviewed = rows && review?.(rows, change.sql);

			if (reviewed?.sql) {
				change.sql = reviewed.sql;
				preview.lastChild.replaceWith(statement(change.sql));
			}
			put(effects, el('h3', 'Dry run'), error ? failure(error) : reviewed?.content ?? effectsOf(rows));
			submit.disabled = review !== undefined && !reviewed?.sql;
		}

		async function onsubmit(event) {
			event.preventDefault();
			submit.disabled = inputs.disabled = true;
			put(problem, loading('Running'));
			try {
				const results = await run(change.sql);

				close();
				toast('ok', 'Done: ', report?.(results) ?? literal(summaryOf(change)),
					results.flatMap(result => result.warnings).map(warning => el('p', sentence(warning))));
				onDone?.();
			} catch (error) {
				if (signal.aborted)
					toast('error', sentence(error.message), outcomeOf(error));
				put(problem, failure(error, outcomeOf(error), advise?.(error, update)));
				submit.disabled = inputs.disabled = false;
			}
			dispatchEvent(new Event('changed'));
		}

		update();
		return el('form', {onsubmit}, text && el('div', text), inputs, preview, effects, problem,
			el('footer', button('Cancel', close, '', {autofocus: fields.length === 0}), submit));
	});
}

/* For a change of permissions that takes nothing from a form. */
export function confirmRemoval(title, verb, sql, onDone) {
	confirmChange({title, verb, onDone, isRemoval: true, make: () => explained(sql)});
}

/* sql(password): makes the statements from a constant.  The dialog does not show it. */
export function withPassword(password, sql) {
	return {sql: sql(quote(password)), shown: sql("'••••••••'")};
}

/* A statement that EXPLAIN can try out. */
export function explained(sql, explain = 'EXPLAIN') {
	return {sql, dryRun: `${explain} ${sql}`};
}

function summaryOf({sql, shown = sql}) {
	return shown.replaceAll('\n', ' ').replace(/^(.{160}).+/su, '$1…');
}

/* What a failed request may have changed all the same. */
export function outcomeOf(error) {
	/* The server judges a write that has failed, but not one whose connection or statement was cut off. */
	if (error.may_have_effect ?? /^(08|57|58|XX)/.test(error.sqlstate))
		return el('p', 'The change may have been applied. Check before you submit it again.');
	return error.results?.length > 0 &&
		el('p', `Executed before the error: ${error.results.map(result => result.tag).join(', ')}.`);
}

/* rows: of EXPLAIN GRANT and its kind, or of EXPLAIN APPLY PERMISSIONS */
function effectsOf(rows) {
	const effects = rows.filter(row => (row.effect ?? row.kind) in EFFECT_LEVELS);
	const level = effect => badge(EFFECT_LEVELS[effect], effect);
	const columns = effects[0]?.kind ? [
		['Effect', row => level(row.kind)],
		['User and keys', row => literal(row.line.replace(/^-- [a-z ]+: /, ''))],
	] : [
		['Effect', row => level(row.effect)],
		['User', row => row.username === null ? `no user, at ${row.address}` : userName(row.username)],
		['Access', row => permission(row.access, row.keys)],
		['Last used', row => usageTime(row.last_used)],
	];

	return [
		effects.some(row => row.effect === 'breaks') &&
			notice('error', 'Requests that a user has made would be refused.'),
		table(columns, effects, muted('No user gains or loses access.')),
		rows.warnings.map(warning => el('p.muted.small', sentence(warning))),
	];
}
