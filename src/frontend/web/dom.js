/*
 * dom.js
 *    Makes elements.  All text reaches the page through this file.
 *
 * Keys, values and names are an attacker's text.  They become text nodes, never
 * markup.  Characters that are invisible, or that change the direction of their
 * neighbours, are shown by their numbers.  So a name cannot hide a part of
 * itself, or of the statement around it.
 */

const INVISIBLE = '[\\p{C}\\p{Zl}\\p{Zp}\\p{Zs}\\p{Default_Ignorable_Code_Point}\\u2800]';
const HIDDEN = new RegExp(`((?! )${INVISIBLE})`, 'gu');
const HIDDEN_IN_LINES = new RegExp(`((?![ \\n\\t])${INVISIBLE})`, 'gu');
/* each costs an element; beyond so many, the numbers are plain text */
const MAX_MARKS = 100;

/* Does the text have a character that el() shows by its number? */
export function hasHidden(text) {
	return text.search(HIDDEN) >= 0;
}

/* For places that take no elements: attributes, options, the title. */
export function escaped(text, hidden = HIDDEN) {
	return text.replace(hidden, character => `‹${codePoint(character)}›`);
}

/*
 * Make an element.  selector: 'td.number.muted'.  A plain object may come first.
 * It has attributes, and listeners as onclick and the like; false and undefined
 * leave one out.  Children are nodes, texts, numbers, or arrays of these; null,
 * false and undefined are skipped.
 */
export function el(selector, ...rest) {
	const [tag, ...classes] = selector.split('.');

	return fill(document.createElement(tag), classes, rest);
}

/* The same for an element of SVG. */
export function svg(selector, ...rest) {
	const [tag, ...classes] = selector.split('.');

	return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), classes, rest);
}

/* Replace the children of an element. */
export function put(parent, ...children) {
	const fragment = document.createDocumentFragment();

	append(fragment, children);
	parent.replaceChildren(fragment);
	return parent;
}

/* A text for a <pre>, in which line breaks and tabs keep their effect. */
export function multiline(text) {
	return appendText(document.createDocumentFragment(), text, HIDDEN_IN_LINES);
}

/* A link within the page.  This is the only way to make one. */
export function link(view, parameters, ...children) {
	const anchor = el('a', children);

	anchor.href = address(view, parameters);
	return anchor;
}

/* '#/keys?key=%2Fa' */
export function address(view, parameters) {
	const query = new URLSearchParams(parameters).toString();

	return `#/${view}${query && '?'}${query}`;
}

function fill(element, classes, rest) {
	const attributes = rest[0]?.constructor === Object ? rest.shift() : {};

	for (const [name, value] of Object.entries(attributes)) {
		if (value === false || value === undefined)
			continue;
		if (name.startsWith('on'))
			element.addEventListener(name.slice(2), value);
		else if (name === 'value')
			element.value = value;
		else
			element.setAttribute(name, value === true ? '' : escaped(String(value)));
	}
	if (classes.length > 0)
		element.classList.add(...classes.filter(Boolean));
	append(element, rest);
	return element;
}

function append(parent, children) {
	for (const child of children.flat(Infinity)) {
		if (child instanceof Node)
			parent.append(child);
		else if (child !== null && child !== false && child !== undefined)
			appendText(parent, String(child), HIDDEN);
	}
}

function appendText(parent, text, hidden) {
	const parts = text.split(hidden, 2 * MAX_MARKS);

	parts.forEach((part, i) => parent.append(i % 2 ? el('span.escape', codePoint(part)) : part));
	parent.append(escaped(text.slice(parts.join('').length), hidden));
	parent.normalize();
	return parent;
}

function codePoint(character) {
	return 'U+' + character.codePointAt(0).toString(16).toUpperCase().padStart(4, '0');
}
