/*
 * sql.js
 *    The view SQL: a box for any statements of the console.
 *
 * The page does not parse SQL.  It sends the text with read_only first,
 * and asks the user when the server answers that the text would change something.
 * The text is in no address, because it may have a password.
 */
import {query, run} from './api.js';
import {outcomeOf} from './change.js';
import {el, put} from './dom.js';
import {bytesOf} from './keyrange.js';
import {
	button, count, dialog, failure, heading, keyName, literal, loading, muted, notice, panel, section, statement,
	table, warnings,
} from './widgets.js';

const MAX_ROWS = 1000;
const SQLSTATE_READ_ONLY = '25006';
const NUMBER_TYPES = ['int2', 'int4', 'int8', 'float8', 'numeric'];

const TABLES_SQL = `SELECT table_name AS name FROM information_schema.tables
WHERE table_schema = 'public' ORDER BY 1`;

/* the text stays while the user looks at other views */
let draft = '';

export function show(parameters, signal) {
	const input = el('textarea', {
		rows: 6, spellcheck: 'false', value: draft, 'aria-label': 'Statements',
		placeholder: "EXPLAIN WHO CAN WRITE PREFIX '/app/'",
		oninput: () => draft = input.value,
		onkeydown: event => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && start.click(),
	});
	const start = button('Run', () => send(input.value, true), 'primary');
	const cancel = button('Cancel', () => running.abort(), '', {hidden: true});
	const output = el('div.output', {'aria-live': 'polite'});
	let running;

	async function send(sql, isReadOnly) {
		const begunMs = performance.now();

		running = new AbortController();
		start.disabled = true;
		cancel.hidden = false;
		put(output, loading('Running'));
		try {
			const results = await run(sql,
				{signal: AbortSignal.any([signal, running.signal]), maxRows: MAX_ROWS, isReadOnly});

			put(output, results.map(result),
				el('p.muted.small', `${count(Math.round(performance.now() - begunMs))} ms`));
		} catch (error) {
			fail(error, sql, isReadOnly);
		}
		start.disabled = false;
		cancel.hidden = true;
		if (!isReadOnly)
			dispatchEvent(new Event('changed'));
	}

	function fail(error, sql, isReadOnly) {
		if (error.name === 'AbortError')
			put(output, notice('warning', 'Canceled.', !isReadOnly && ' Changes that were already made remain in effect.'));
		else if (isReadOnly && error.sqlstate === SQLSTATE_READ_ONLY) {
			put(output);
			ask(sql, () => send(sql, false));
		} else {
			put(output, error.results?.map(result),
				failure(error, !isReadOnly && outcomeOf(error), error.position && pointAt(sql, error.position)));
		}
	}

	function useTable(name) {
		input.value = draft = `SELECT * FROM ${name} LIMIT 100`;
		input.focus();
	}

	return [
		heading('SQL', 'Run any console statements. Each run uses a separate session.'),
		el('section.card.editor', input, el('div.actions', start, cancel, muted('Press Ctrl+Enter to run.'))),
		output,
		section('Tables', panel({
			load: () => query(TABLES_SQL, {signal}),
			render: ([tables]) => el('p.chips.padded',
				tables.map(({name}) => button(name, () => useTable(name), 'quiet'))),
			signal,
		})),
	];
}

function ask(sql, proceed) {
	dialog('This changes the server', close => el('div.body',
		el('p', 'Each change takes effect immediately and cannot be rolled back.'),
		statement(sql),
		el('footer', button('Cancel', close, '', {autofocus: true}), button('Run', () => {
			close();
			return proceed();
		}, 'danger'))));
}

function result({columns, rows, warnings: texts, tag}) {
	const isCut = rows.length === MAX_ROWS && tag !== `SELECT ${MAX_ROWS}`;

	return el('section.card.result', warnings(texts),
		columns && table(columns.map(({name, type}, i) => [
			name,
			row => row[i] === null ? el('i.muted', 'null') :
				name === 'key' ? keyName(bytesOf(row[i])) : literal(row[i]),
			NUMBER_TYPES.includes(type) ? 'number' : '',
		]), rows),
		el('p.tag', tag, isCut && muted(` The first ${count(MAX_ROWS)} rows are shown.`)));
}

/* position: in characters, from 1 */
function pointAt(sql, position) {
	const before = [...sql].slice(0, position - 1).join('');
	const line = before.slice(before.lastIndexOf('\n') + 1);

	return el('pre.statement', line, el('mark', sql.slice(before.length).match(/^\S*/)[0] || ' '),
		sql.slice(before.length).match(/^\S*(.*)/)[1]);
}
