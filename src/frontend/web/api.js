/*
 * api.js
 *    The two calls of the server, /login and /sql, and the token for them.
 *
 * The token is in a variable of this file, so it is gone with the last tab.  A
 * new tab asks the others for it.  Only during a reload is it in sessionStorage
 * (doc/internals/design/web.md).
 */
import {el, put} from './dom.js';

const IDLE_MS = 15 * 60 * 1000;
/* how long a new tab waits for the token: if another tab has one, and if that is not known */
const TAB_REPLY_MS = 5000;
const UNKNOWN_TAB_REPLY_MS = 150;
const LOGOUT_MS = 5000;
/* a reload that takes longer ends the login */
const RELOAD_MS = 30 * 1000;

/* Who is logged in.  name is '' while authentication is off.  seesAll: an auditor or administrator. */
export const user = {name: '', isAdmin: false, seesAll: false, warning: null};

const tabs = new BroadcastChannel('claviger');
let token = null;
/* the token that a password login in some tab has created; other programs may use any other one */
let ownToken = null;
let isLoggedIn = false;
/* true from a logout until the page is loaded again */
let hasEnded = false;
let releaseLock = () => {};
let activeMs = Date.now();
let clockOffsetMs = 0;

/* An error with the fields of PostgreSQL's.  Class 08: the server did not answer. */
export class SqlError extends Error {
	constructor({message, ...fields}) {
		super(message);
		Object.assign(this, fields);
	}
}

tabs.addEventListener('message', ({data}) => {
	if (data.kind === 'ask' && isLoggedIn && token !== null)
		tabs.postMessage({kind: 'token', token, isOwn: token === ownToken});
	else if (data.kind === 'token' && data.isOwn && !isLoggedIn)
		ownToken ??= data.token;
	else if (data.kind === 'logout' && isLoggedIn)
		endLogin();
});

for (const type of ['pointerdown', 'keydown', 'wheel'])
	addEventListener(type, () => activeMs = Date.now(), {capture: true, passive: true});

/* Without pageswap, a page cannot tell a reload from the closing of its tab. */
if ('onpageswap' in window)
	addEventListener('pageswap', ({activation}) => activation?.navigationType === 'reload' && saveToken());
else
	addEventListener('pagehide', ({persisted}) => persisted || saveToken());

/* An idle page must send nothing, because each request prolongs the token's life. */
export function isIdle() {
	return Date.now() - activeMs > IDLE_MS;
}

/* The server's time, in ms since 1970, to about a second. */
export function serverNow() {
	return Date.now() + clockOffsetMs;
}

/* ---- login ---- */

/*
 * Log in with {user, password} or with {token}.  With {}, check the present
 * token, or else let the browser's certificate log in.
 */
export async function logIn({token: given = token, ...credentials}) {
	const reply = hasEnded ? null : await (await post('login', credentials, given)).json();

	/* the answer to a renewal may come after the logout */
	if (hasEnded)
		return;
	token = reply.token ?? given;
	/* a login with a token as its name or password returns that token */
	if ('password' in credentials && !Object.values(credentials).some(text => text.includes(token)))
		ownToken = token;
	/* held until the logout; it tells new tabs that an answer will come */
	if (!isLoggedIn && token !== null)
		navigator.locks?.request('token', {mode: 'shared'}, () => new Promise(end => releaseLock = end));
	isLoggedIn = true;
	Object.assign(user,
		{name: reply.user ?? '', isAdmin: reply.is_admin, seesAll: reply.sees_all, warning: reply.warning});
}

/* Leave the token for the page that replaces this one. */
function saveToken() {
	if (isLoggedIn && token !== null)
		sessionStorage.setItem('login', JSON.stringify({token, isOwn: token === ownToken, savedMs: Date.now()}));
}

/* Remove the saved token from storage.  Returns it if the tab has just been reloaded, and otherwise null. */
export function takeSavedToken() {
	const saved = JSON.parse(sessionStorage.getItem('login'));
	const [navigation] = performance.getEntriesByType('navigation');

	sessionStorage.removeItem('login');
	if (saved === null || navigation?.type !== 'reload' || Math.abs(Date.now() - saved.savedMs) > RELOAD_MS)
		return null;
	if (saved.isOwn)
		ownToken = saved.token;
	return saved.token;
}

/* The token of another tab, or null.  Browsers have no locks for plain HTTP to another machine. */
export async function tokenOfOtherTab() {
	const locks = await navigator.locks?.query();
	const waitMs = locks ? TAB_REPLY_MS : UNKNOWN_TAB_REPLY_MS;

	if (locks?.held.length === 0)
		return null;
	return new Promise(resolve => {
		const signal = AbortSignal.timeout(waitMs);

		tabs.addEventListener('message', ({data}) => data.kind === 'token' && resolve(data.token), {signal});
		setTimeout(resolve, waitMs, null);
		tabs.postMessage({kind: 'ask'});
	});
}

/* False if a certificate names the user, or authentication is off. */
export function hasToken() {
	return token !== null;
}

export function logOut() {
	tabs.postMessage({kind: 'logout'});
	return endLogin();
}

/* The tab is emptied first, because the server may be slow or gone. */
async function endLogin() {
	let reason = 'You have logged out.';

	isLoggedIn = false;
	hasEnded = true;
	releaseLock();
	showOnly('Logging out…');
	try {
		if (token === ownToken)
			await run('LOGOUT', {signal: AbortSignal.timeout(LOGOUT_MS)});
		else
			reason += ' The token that you entered remains valid.';
	} catch (error) {
		/* another tab may have ended the same token */
		if (!error.sqlstate?.startsWith('28'))
			reason += ' The server could not revoke the token, which remains valid until it expires.';
		if (error.sqlstate === undefined || error.sqlstate === '08006') {
			token = null;
			showOnly(`${reason} Reload the page to log in.`);
			return;
		}
	}
	reload(reason);
}

function showOnly(text) {
	put(document.body, el('main.login', el('p', {role: 'status'}, text)));
}

/* Why the last login of this tab has ended, or undefined.  Told only once. */
export function takeLogoutReason() {
	const reason = history.state?.reason;

	history.replaceState(null, '');
	return reason;
}

/* A new page has nothing that the last user has seen. */
function reload(reason) {
	token = null;
	isLoggedIn = false;
	hasEnded = true;
	document.body.replaceChildren();
	history.replaceState({reason}, '');
	location.reload();
}

/* ---- statements ---- */

/*
 * Run statements.  Returns one result for each: {columns, rows, warnings, tag}.
 * A row is an array of texts and nulls.  Rows beyond maxRows are dropped.
 *
 * Throws an SqlError, whose field `results` has the statements that ended
 * before.  After an error of class 08, a change may or may not have been made.
 */
export async function run(sql, {parameters = [], signal, maxRows = Infinity, isReadOnly = false} = {}) {
	const response = await post('sql', {sql, parameters, read_only: isReadOnly}, token, signal);
	const results = [];
	let result = emptyResult();

	for await (const line of linesOf(response, signal)) {
		if (Array.isArray(line)) {
			if (result.rows.length < maxRows)
				result.rows.push(line);
		} else if ('columns' in line)
			result.columns = line.columns;
		else if ('warning' in line)
			result.warnings.push(line.warning);
		else if ('error' in line)
			throw refusal({...line.error, results});
		else {
			results.push({...result, tag: line.tag});
			result = emptyResult();
		}
	}
	return results;
}

/*
 * The same for the page's own queries, which change nothing.  Each result is an
 * array of objects, with booleans and times converted, and has the field `warnings`.
 */
export async function query(sql, options) {
	const attempt = () => run(sql, {...options, isReadOnly: true});
	const results = await attempt().catch(error => {
		/* permissions have changed while the query ran */
		if (error.sqlstate === '40001')
			return attempt();
		throw error;
	});

	return results.map(({columns, rows, warnings}) => Object.assign(
		rows.map(row => Object.fromEntries(columns.map((c, i) => [c.name, convert(row[i], c.type)]))),
		{warnings}));
}

/* Integers stay texts, because a Number cannot hold 64 bits. */
function convert(text, type) {
	if (text !== null && type === 'bool')
		return text === 't';
	if (text !== null && type === 'timestamptz')
		return new Date(text.replace(' ', 'T').replace(/\+00$/, 'Z'));
	return text;
}

function emptyResult() {
	return {columns: null, rows: [], warnings: []};
}

async function post(path, body, bearer, signal) {
	const headers = {'Content-Type': 'application/json'};

	if (bearer !== null)
		headers.Authorization = `Bearer ${bearer}`;
	const response = await fetch(path, {method: 'POST', headers, body: JSON.stringify(body), signal})
		.catch(() => lostConnection(signal));

	clockOffsetMs = (Date.parse(response.headers.get('Date')) + 500 - Date.now()) || 0;
	if (response.ok)
		return response;
	if (response.headers.get('Content-Type') === 'application/json')
		throw refusal((await response.json()).error);
	throw new SqlError({sqlstate: '58000', message: (await response.text()).trim()});
}

async function* linesOf(response, signal) {
	const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
	let begun = '';

	for (;;) {
		const {value, done} = await reader.read().catch(() => lostConnection(signal));

		if (done)
			return;
		const lines = value.split('\n');

		lines[0] = begun + lines[0];
		begun = lines.pop();
		yield* lines.map(line => JSON.parse(line));
	}
}

function lostConnection(signal) {
	signal?.throwIfAborted();
	throw new SqlError({sqlstate: '08006', message: 'the server is not responding'});
}

function refusal(fields) {
	if (isLoggedIn && fields.sqlstate.startsWith('28'))
		reload(user.name === '' ? 'Authentication is now enabled. Please log in.' : 'Your login has ended. Log in again.');
	return new SqlError(fields);
}
