/*
 * widgets.js
 *    What the views are made of: sections, tables, notices, times, dialogs.
 */
import {isIdle, query, serverNow} from './api.js';
import {el, escaped, link, multiline, put, svg} from './dom.js';
import {splitOddBytes} from './keyrange.js';
import {labelOf, loadLabels} from './labels.js';

/* paths in a square of 20 units */
const CIRCLE = 'M10 2.5a7.5 7.5 0 1 0 0 15 7.5 7.5 0 0 0 0-15z';
const ICONS = {
	access: 'M3 3h14v14H3zM3 8h14M3 12.5h14M8.5 3v14',
	denials: CIRCLE + 'M4.7 4.7l10.6 10.6',
	users: 'M10 3a3.3 3.3 0 1 0 0 6.6A3.3 3.3 0 0 0 10 3zM3.5 17c.5-6 12.5-6 13 0',
	keys: 'M6 6.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7zM9.5 10H18M14 10v3M17.3 10v2.2',
	leases: CIRCLE + 'M10 5.5V10l3 2',
	cluster: 'M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.1M6 14h.1',
	load: 'M2 10.5h3.5L8 4l4 12 2.5-5.5H18',
	sessions: 'M3 6.5h13M13 3.5l3 3-3 3M17 13.5H4M7 10.5l-3 3 3 3',
	sql: 'M3.5 5.5L8 10l-4.5 4.5M10.5 15h6',
	chevron: 'M8 5.5l4.5 4.5L8 14.5',
	close: 'M5 5l10 10M15 5L5 15',
	theme: CIRCLE + 'M10 2.5v15M10 7l5.3-2M10 11l7-2.6M10 15l7-2.6',
	ok: 'M4 10.5l4 4 8-9',
	info: CIRCLE + 'M10 9.5V14M10 6.3v.1',
	warning: 'M10 3l8 14H2zM10 8.5v3.7M10 14.6v.1',
	error: CIRCLE + 'M7.3 7.3l5.4 5.4M12.7 7.3l-5.4 5.4',
};

const UNITS = [['day', 86400], ['hour', 3600], ['minute', 60], ['second', 1]];
const COLLATOR = new Intl.Collator('en', {numeric: true});
const TABLE_PAGE_ROWS = 200;
const LITERAL_CHARACTERS = 2000;
/* as in doc/monitoring/alerts.yml */
const NEARLY_FULL = 0.8;
/* each run of escaped bytes costs an element */
const KEY_PARTS = 200;
/* a panel says that it waits for the server */
const SLOW_MS = 5000;
const TOAST_MS = 6000;
/* a message with warnings stays long enough to be read */
const TOAST_CHARACTER_MS = 80;

export function icon(name) {
	return svg(`svg.icon.icon-${name}`, {viewBox: '0 0 20 20', 'aria-hidden': 'true'},
		svg('path', {d: ICONS[name]}));
}

/* kind: '', 'primary', 'danger' or 'quiet'.  An error of onclick is shown. */
export function button(label, onclick, kind = '', attributes = {}) {
	const guarded = async event => {
		try {
			await onclick(event);
		} catch (error) {
			toast('error', sentence(error.message));
		}
	};

	return el(`button.button.${kind}`, {type: 'button', onclick: guarded, ...attributes}, label);
}

/* level: 'ok', 'info', 'warning' or 'error'.  The icon tells it without colour. */
export function badge(level, text) {
	return el(`span.badge.${level}`, level !== 'info' && icon(level), text);
}

export function notice(level, ...children) {
	return el(`div.notice.${level}`, {role: level === 'error' ? 'alert' : 'note'},
		icon(level), el('div', children));
}

/* An error of the server, with its detail and hint. */
export function failure(error, ...more) {
	return notice('error', el('strong', sentence(error.message)),
		[error.detail, error.hint].map(text => text && el('p.lines', multiline(text))),
		error.message.endsWith('request timed out') && el('p', 'The cluster may have lost its quorum.'), more);
}

export function warnings(texts) {
	return [...new Set(texts)].map(text => notice('warning', sentence(text)));
}

export function empty(title, ...advice) {
	return el('div.empty', el('strong', title), advice.length > 0 && el('p', advice));
}

export function loading(text = 'Loading') {
	return el('div.loading', {role: 'status'}, `${text}…`);
}

export function toast(level, ...children) {
	const message = notice(level, children);
	const open = [...document.querySelectorAll('dialog[open]')].at(-1);

	/* all that lies behind an open dialog is hidden from screen readers */
	(open ?? document).querySelector('.toasts').replaceChildren(message);
	setTimeout(() => message.remove(), Math.max(TOAST_MS, TOAST_CHARACTER_MS * message.textContent.length));
}

export function statement(sql) {
	return el('pre.statement', {tabindex: 0}, multiline(sql));
}

/* A key or a name.  Its letters cannot change the order of the text around it. */
export function literal(text) {
	return el('bdi.literal', text.slice(0, LITERAL_CHARACTERS),
		text.length > LITERAL_CHARACTERS && muted(`… ${count(text.length - LITERAL_CHARACTERS)} more`));
}

/* The same for a key in bytes.  Only the bytes that are not text are escaped. */
export function keyName(bytes) {
	const parts = splitOddBytes(bytes.slice(0, LITERAL_CHARACTERS));

	return el('bdi.literal', parts.slice(0, KEY_PARTS).map((part, i) => i % 2 ? el('span.escape.bytes', part) : part),
		(bytes.length > LITERAL_CHARACTERS || parts.length > KEY_PARTS) && muted('…'));
}

/* keys: in the words of GRANT, or null */
export function permission(access, keys) {
	return access && literal(keys ? `${access} ON ${keys}` : access);
}

/* A user's name, followed by the label. */
export function userName(name) {
	return [el('bdi.name', name), userLabel(name)];
}

export function userLink(name) {
	return name === '' ? muted('no user') : [link('users', {user: name}, el('bdi.name', name)), userLabel(name)];
}

/* The user may have chosen the label, so it has a frame, and cannot pass for a name or for the page's own text. */
export function userLabel(name) {
	const {label, label_is_ambiguous: isAmbiguous} = labelOf(name) ?? {};

	return label !== undefined && [' ', el('span.labelled', el('bdi.label', {title: `Label: ${label}`}, label),
		isAmbiguous && badge('warning', 'not unique'))];
}

/* Who made a change.  row: of keys, history or permission_history. */
export function author({username, author_kind: kind}) {
	if (username !== null)
		return [userName(username), kind === 'module' && muted(' (module)')];
	return muted({server: 'the server', anonymous: 'no user', module: 'a user of a module'}[kind] ?? 'not recorded');
}

export function roleLink(name) {
	return link('users', {role: name}, el('bdi.name', name));
}

export function muted(...children) {
	return el('span.muted', children);
}

/* The server's messages begin in lower case, and have no full stop. */
export function sentence(text) {
	const bare = text.replace(/^(etcdserver|claviger): /, '');

	return bare.charAt(0).toUpperCase() + bare.slice(1) + (/[.?]$/.test(bare) ? '' : '.');
}

/* ---- numbers and times ---- */

export function count(number) {
	return Number(number).toLocaleString('en');
}

export function plural(number, noun) {
	return `${count(number)} ${noun}${Number(number) === 1 ? '' : 's'}`;
}

export function size(bytes) {
	const units = ['B', 'kB', 'MB', 'GB', 'TB'];
	const power = Math.min(Math.floor(Math.log10(Math.max(bytes, 1)) / 3), units.length - 1);

	return `${Number((bytes / 1000 ** power).toPrecision(3))} ${units[power]}`;
}

/* "5 minutes ago", kept up to date; `never` for null. */
export function time(date, never) {
	if (date === null)
		return never && muted(never);
	return el('time', {datetime: date.toISOString(), title: date.toUTCString()}, relative(date));
}

/* The same for a time from the usage record, which is only a bound: "within the last 5 minutes". */
export function usageTime(date, never) {
	if (date === null)
		return time(date, never);
	return el('time.usage', {datetime: date.toISOString(), title: `${date.toUTCString()}, or up to an hour later`},
		usagePeriod(date));
}

/* Like time(), with the exact time below it, for comparing with logs. */
export function timestamp(date) {
	return [time(date, 'not recorded'), date && el('small.tight', `${utcText(date)} UTC`)];
}

/* '2026-01-05 09:00:00.250'.  Without the milliseconds, RESTORE would select an earlier revision. */
function utcText(date) {
	return date.toISOString().slice(0, 23).replace('T', ' ');
}

setInterval(() => {
	for (const element of document.querySelectorAll('time'))
		element.textContent = (element.matches('.usage') ? usagePeriod : relative)(new Date(element.dateTime));
}, 5000);

function relative(date) {
	const seconds = (date - serverNow()) / 1000;
	const [unit, length] = UNITS.find(([, n]) => Math.abs(seconds) >= n * 0.99) ?? UNITS.at(-1);

	if (Math.abs(seconds) < 5)
		return 'just now';
	return new Intl.RelativeTimeFormat('en').format(Math.round(seconds / length), unit);
}

/* When the last use was, given that it can be an hour later than recorded (USAGE_LAG_S in authstore/usage.h). */
function usagePeriod(recorded) {
	const minutes = Math.ceil((serverNow() - recorded) / 60000);
	const hours = Math.ceil(minutes / 60);

	if (hours > 24)
		return `about ${relative(recorded)}`;
	if (hours > 2)
		return `${hours - 2} to ${hours} hours ago`;
	return `within the last ${hours === 2 ? '2 hours' : minutes > 1 ? `${minutes} minutes` : 'minute'}`;
}

/* How full something is: a percentage, a bar and the sizes. */
export function gauge(label, bytes, maxBytes) {
	const part = maxBytes > 0 ? bytes / maxBytes : 1;

	return el('div.gauge', `${Math.floor(part * 100)} % `,
		part >= 1 ? badge('error', 'full') : part >= NEARLY_FULL && badge('warning', 'nearly full'),
		el('meter', {max: 1, high: NEARLY_FULL, value: part, 'aria-label': label}),
		el('small', `${size(bytes)} of ${size(maxBytes)}`));
}

/* ---- layout ---- */

export function heading(title, text, ...actions) {
	return el('header.heading', el('div', el('h1', {tabindex: -1}, title), text && el('p', text)),
		el('div.actions', actions));
}

export function section(title, body, ...actions) {
	return el('section.card', el('header', el('h2', title), el('div.actions', actions)), body);
}

/* Links of which one is current.  choices: [label, parameters, isCurrent]. */
export function switcher(label, view, choices) {
	return el('nav.switcher', {'aria-label': label}, choices.map(([text, parameters, isCurrent]) => {
		const anchor = link(view, parameters, text);

		anchor.setAttribute('aria-current', isCurrent);
		return anchor;
	}));
}

/* A switcher for the parameter `list`.  lists: a Map from its values to {title}. */
export function listSwitcher(view, lists, current) {
	return switcher('List', view, [...lists].map(([name, list]) => [list.title, {list: name}, list === current]));
}

/* pairs: [term, description] */
export function facts(...pairs) {
	return el('dl.facts', pairs.map(([term, text]) => el('div', el('dt', term), el('dd', text))));
}

export function field(label, input, help) {
	return el('label.field', el('span', label), input, help && el('small', help));
}

export function checkbox(label, attributes) {
	return el('label.check', el('input', {type: 'checkbox', ...attributes}), label);
}

export function textInput(attributes) {
	return el('input', {type: 'text', spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off',
		...attributes});
}

/* Two fields for a new password.  value() is null while they differ. */
export function passwordFields(help) {
	const [first, second] = [0, 1].map(() => el('input', {type: 'password', autocomplete: 'new-password'}));

	return {
		fields: [field('Password', first, help), field('Confirm password', second)],
		value: () => first.value === second.value ? first.value : null,
	};
}

/* choices: texts, or [value, label] */
export function select(choices) {
	return setChoices(el('select'), choices);
}

export function setChoices(element, choices) {
	return put(element, choices.map(choice => {
		const [value, label] = Array.isArray(choice) ? choice : [choice, choice];

		return el('option', {value}, escaped(label));
	}));
}

/*
 * columns: [title, cell(row), class], or false for none.  In a narrow window each
 * row becomes a block.  A long table grows on request.  `view` is for listing().
 */
export function table(allColumns, rows, whenEmpty, view = {length: TABLE_PAGE_ROWS}) {
	const columns = allColumns.filter(Boolean);
	const body = el('tbody');
	const more = button('Show more', () => grow(TABLE_PAGE_ROWS), 'quiet');

	function grow(by) {
		view.length += by;
		body.append(...rows.slice(body.childElementCount, view.length).map(row => el('tr',
			columns.map(([title, cell, kind = '']) =>
				el(`td.${kind}`, {'data-title': title}, el('div', cell(row)))))));
		more.hidden = body.childElementCount === rows.length;
	}

	function header([title, , kind = '', sortKey]) {
		return el(`th.${kind}`, {scope: 'col', 'aria-sort': view.sortedBy === title && view.order},
			sortKey ? button([title, icon('chevron')], () => view.sort(title), 'sort', {'data-id': title}) :
				title || el('span.unseen', 'Actions'));
	}

	if (rows.length === 0 && whenEmpty)
		return whenEmpty;
	grow(0);
	return el('div.table', el('table', el('thead', el('tr', columns.map(header))), body), more);
}

/*
 * A table that the user can filter and sort.  Returns {filter, show}: the search
 * field, and a function like table(), which keeps the user's choices for new rows.
 *
 * A column can be sorted if it has a fourth item, sortKey(row).  A row passes the
 * filter if each word occurs in its cells, or in its fields, which a cell may abridge.
 */
export function listing() {
	const place = el('div');
	const filter = textInput({type: 'search', placeholder: 'Filter', 'aria-label': 'Filter', oninput: draw});
	const view = {length: TABLE_PAGE_ROWS, sortedBy: null, order: null, sort};
	/* from a row to the texts of its cells; filled only when the filter needs them */
	const texts = new Map();
	let data = [[], []];

	function cellTexts(row) {
		if (!texts.has(row)) {
			texts.set(row, data[0].filter(column => column && column[2] !== 'actions')
				.map(([, cell]) => el('div', cell(row)).textContent));
		}
		return texts.get(row);
	}

	function sort(title) {
		view.order = view.sortedBy === title && view.order === 'ascending' ? 'descending' : 'ascending';
		view.sortedBy = title;
		draw().querySelector('[aria-sort] button').focus();
	}

	function draw() {
		const [columns, rows, whenEmpty] = data;
		const words = filter.value.toLowerCase().split(' ');
		const sortKey = columns.find(column => column[0] === view.sortedBy)?.[3];
		const wanted = rows.filter(row => words.every(word => contains(row, word) || contains(cellTexts(row), word)));

		if (sortKey)
			wanted.sort((a, b) => compare(sortKey(a), sortKey(b)) * (view.order === 'ascending' ? 1 : -1));
		return put(place,
			table(columns, wanted, rows.length === 0 ? whenEmpty : empty('Nothing matches the filter'), view),
			wanted.length < rows.length &&
				el('p.small', {role: 'status'}, `${count(wanted.length)} of ${plural(rows.length, 'row')}`));
	}

	return {filter, show(...given) {
		data = given;
		texts.clear();
		return draw();
	}};
}

/* Does any text in the value contain the word, which is in lower case? */
function contains(value, word) {
	return typeof value === 'string' ? value.toLowerCase().includes(word) :
		Object.values(value ?? {}).some(part => contains(part, word));
}

/* For sort(): texts, numbers or dates, with null first.  Digits in texts count as numbers. */
function compare(a, b) {
	if (a === null || b === null)
		return (b === null) - (a === null);
	return typeof a === 'string' ? COLLATOR.compare(a, b) : a - b;
}

/* ---- data ---- */

/*
 * An element that shows what load() returns: "loading" at first, then
 * render(data), or the error.  With everyMs it loads again until the signal
 * aborts, but not while the tab is hidden or its user is away.  It loads again
 * after each change of change.js.
 */
export function panel({load, render, signal, everyMs}) {
	const problem = el('div.problem');
	const content = el('div', loading());
	let shown;
	let generation = 0;
	let isLoading = false;

	async function refresh() {
		const own = ++generation;
		const slow = setTimeout(() => own === generation && showDelay(), SLOW_MS);

		isLoading = true;
		try {
			const [data, labelVersion] = await Promise.all([load(), loadLabels()]);

			if (own === generation)
				show(data, labelVersion);
		} catch (error) {
			if (own === generation && !signal.aborted)
				fail(error);
		}
		clearTimeout(slow);
		isLoading &&= own !== generation;
	}

	/* a user who comes back must not take the old data for current */
	function poll() {
		if (document.hidden || isIdle())
			content.classList.add('stale');
		else if (!isLoading)
			refresh();
	}

	/* the same data leaves the elements alone, and with them a selection */
	function show(data, labelVersion) {
		const text = JSON.stringify([data, data?.map?.(part => part?.warnings), labelVersion]);
		const focus = content.contains(document.activeElement) && document.activeElement.dataset.id;

		put(problem);
		content.classList.remove('stale');
		if (text === shown)
			return;
		put(content, render(data));
		shown = text;
		if (focus)
			[...content.querySelectorAll('[data-id]')].find(e => e.dataset.id === focus)?.focus();
	}

	/* a long scan and a server that hangs look the same, so this is not an error */
	function showDelay() {
		put(problem, loading('Still waiting for the server'));
		markStale();
	}

	function fail(error) {
		put(problem, failure(error, shown && el('p', 'The data below is out of date.'),
			el('p', button('Try again', refresh))));
		markStale();
	}

	function markStale() {
		content.classList.add('stale');
		if (!shown)
			put(content);
	}

	refresh();
	addEventListener('changed', refresh, {signal});
	if (everyMs) {
		const timer = setInterval(poll, everyMs);

		document.addEventListener('visibilitychange', poll, {signal});
		signal.addEventListener('abort', () => clearInterval(timer));
	}
	return el('div.panel', problem, content);
}

/* A panel for the results of `sql`, with its warnings and the statement itself. */
export function queryPanel({sql, parameters, render, ...options}) {
	return el('div', panel({
		...options,
		load: () => query(sql, {parameters, signal: options.signal}),
		render: results => [warnings(results.flatMap(rows => rows.warnings)), render(...results)],
	}), source(sql));
}

export function source(sql) {
	return el('details.source', el('summary', 'SQL'), statement(sql));
}

/*
 * Open a modal dialog.  body(close, signal) makes its content; the signal aborts
 * when the dialog closes.  The browser keeps the focus inside, and gives it back.
 */
export function dialog(title, body, kind = '') {
	const lifetime = new AbortController();
	const close = () => element.close();
	const element = el(`dialog.${kind}`, {onclose: () => {
		lifetime.abort();
		element.remove();
		/* a live view may have replaced the button that opened the dialog */
		if (document.activeElement === document.body)
			document.querySelector('h1')?.focus({preventScroll: true});
	}});

	put(element,
		el('header', el('h2', title), button(icon('close'), close, 'quiet', {'aria-label': 'Close'})),
		body(close, lifetime.signal), el('div.toasts', {role: 'status'}));
	element.setAttribute('aria-label', element.querySelector('h2').textContent);
	addEventListener('hashchange', close, {signal: lifetime.signal});
	document.body.append(element);
	element.showModal();
	if (!element.querySelector('[autofocus]'))
		element.querySelector('input, select, textarea')?.focus();
}
