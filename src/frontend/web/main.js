/*
 * main.js
 *    The frame of the page: the login, the navigation, and which view is shown.
 *
 * An address is #/VIEW?PARAMETERS.  A view exports show(parameters, signal),
 * which returns its elements; the signal aborts when the user leaves the view.
 * An address only reads.  No link can make a change, or show a value.
 */
import * as access from './access.js';
import {
	hasToken, isIdle, logIn, logOut, query, takeLogoutReason, takeSavedToken, tokenOfOtherTab, user,
} from './api.js';
import * as cluster from './cluster.js';
import * as denials from './denials.js';
import {el, link, put} from './dom.js';
import * as keys from './keys.js';
import {loadLabels} from './labels.js';
import * as leases from './leases.js';
import * as load from './load.js';
import {enableAuthentication} from './permissions.js';
import * as sessions from './sessions.js';
import * as sql from './sql.js';
import * as users from './users.js';
import {button, empty, failure, field, heading, icon, notice, sentence, textInput, userLabel} from './widgets.js';

const VIEWS = new Map([
	['access', ['Access', access]],
	['denials', ['Denials', denials]],
	['users', ['Users and roles', users]],
	['keys', ['Keys', keys]],
	['leases', ['Leases', leases]],
	['cluster', ['Cluster', cluster]],
	['load', ['Load', load]],
	['sessions', ['Sessions', sessions]],
	['sql', ['SQL', sql]],
]);

/* a simple token expires after five minutes without a request, by default */
const RENEWAL_MS = 30 * 1000;

document.documentElement.dataset.theme = localStorage.getItem('theme') ?? '';
await start();

/* A certificate, a reload, another tab, or a server without authentication needs no form. */
async function start() {
	const reason = takeLogoutReason();
	const saved = takeSavedToken();

	try {
		await logIn({token: reason ? null : saved ?? await tokenOfOtherTab()});
		showFrame();
	} catch (error) {
		showLogin(error.sqlstate === '28000' ? reason && notice('info', reason) : failure(error));
	}
}

/* ---- the login ---- */

function showLogin(message) {
	const name = textInput({name: 'username', autocomplete: 'username', required: true});
	const password = el('input', {type: 'password', name: 'password', autocomplete: 'current-password'});
	const token = el('input', {type: 'password', name: 'token', autocomplete: 'off', required: true});
	const problem = el('div', message);

	function form(credentials, ...fields) {
		const submit = el('button.button.primary', {type: 'submit'}, 'Log in');

		async function onsubmit(event) {
			event.preventDefault();
			submit.disabled = true;
			try {
				await logIn(credentials());
				showFrame();
			} catch (error) {
				put(problem, failure(error));
				submit.disabled = false;
			}
		}

		return el('form', {onsubmit}, fields, submit);
	}

	document.title = 'Log in · Claviger';
	put(document.body, el('main.login', el('div.card', el('h1', brand()), problem,
		form(() => ({user: name.value, password: password.value}), field('User', name), field('Password', password)),
		el('details', el('summary', 'Use a token instead'),
			form(() => ({token: token.value.trim()}),
				field('Token', token, 'For example from your identity provider.'))))));
	name.focus();
}

function brand() {
	return el('span.brand', el('img', {src: 'icon.svg', alt: ''}), 'Claviger');
}

/* ---- the frame ---- */

function showFrame() {
	const links = [...VIEWS].map(([name, [title]]) => link(name, {}, icon(name), navLabel(title)));
	const member = el('small');
	const account = el('div.self');
	const banners = el('div.banners');
	const content = el('div.view');
	let lifetime;

	function showView() {
		const [, name, parameters] = /^#\/([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
		const [title, view] = VIEWS.get(name || 'access') ?? ['Not found'];

		lifetime?.abort();
		lifetime = new AbortController();
		document.title = `${title} · Claviger`;
		for (const anchor of links)
			anchor.setAttribute('aria-current', anchor.textContent === title ? 'page' : 'false');
		put(content, view ? view.show(new URLSearchParams(parameters), lifetime.signal) :
			[heading(title), el('div.card', empty('The console has no such view'))]);
		content.querySelector('h1').focus({preventScroll: true});
		scrollTo(0, 0);
	}

	async function showAccount() {
		const draw = () =>
			put(account, el('bdi.name', {title: user.name}, user.name || 'No login'), userLabel(user.name));

		draw();
		await loadLabels();
		draw();
	}

	function showBanners() {
		document.body.classList.toggle('idle', isIdle());
		put(banners,
			isIdle() && notice('info', 'Hidden while you are away. Press a key to continue.'),
			user.name === '' && notice('warning', 'Authentication is off: every client has full access. ',
				button('Turn on…', enableAuthentication)),
			user.warning && notice('warning', sentence(user.warning)));
	}

	/* the views show a server that does not answer */
	async function renew() {
		if (!isIdle())
			await logIn({}).then(showAccount, () => {});
		showBanners();
	}

	put(document.body,
		el('aside.side', brand(), el('nav', {'aria-label': 'Views'}, links), el('div.account',
			el('div', account, member),
			button(icon('theme'), switchTheme, 'quiet', {'aria-label': 'Switch between light and dark'}),
			hasToken() && button('Log out', logOut, 'quiet', {title: 'Sends LOGOUT, unless you logged in with a token'}))),
		el('main', banners, content),
		el('div.toasts', {role: 'status'}));
	showAccount();
	showBanners();
	showView();
	addEventListener('hashchange', showView);
	addEventListener('changed', renew);
	for (const type of ['pointerdown', 'keydown'])
		addEventListener(type, () => document.body.classList.contains('idle') && renew());
	setInterval(renew, RENEWAL_MS);
	query('SELECT name FROM members WHERE is_this')
		.then(([[row]]) => put(member, `member ${row.name}`)).catch(() => {});
}

/* A narrow window shows only the first word. */
function navLabel(title) {
	const [first, rest] = title.split(/( .*)/);

	return el('span', first, el('span.rest', rest));
}

function switchTheme() {
	const root = document.documentElement;
	const isDark = root.dataset.theme ? root.dataset.theme === 'dark' :
		matchMedia('(prefers-color-scheme: dark)').matches;

	root.dataset.theme = isDark ? 'light' : 'dark';
	localStorage.setItem('theme', root.dataset.theme);
}
