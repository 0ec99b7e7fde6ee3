// Numbers, times and elements. Names and keys may hold markup, so they are only ever set as text.

export function el(tag, className, text) {
	const e = document.createElement(tag);
	if (className) e.className = className;
	if (text !== undefined) e.textContent = text;
	return e;
}

// put changes text only where it differs, so that a selection in it stays.
export function put(e, text) {
	text = String(text);
	if (e.textContent !== text) e.textContent = text;
}

export function toggle(e, name, on) {
	e.classList.toggle(name, Boolean(on));
}

// focusIsLost reports whether the element that had the focus is gone or hidden.
export function focusIsLost() {
	return document.activeElement === document.body || document.activeElement.getClientRects().length === 0;
}

const units = [
	[1e9, "G"],
	[1e6, "M"],
	[1e4, "k"],
];

// count formats a number in at most five characters.
export function count(n) {
	for (const [size, unit] of units) {
		if (n >= size) {
			const scaled = n / (unit === "k" ? 1e3 : size);
			return (scaled >= 100 ? scaled.toFixed(0) : scaled.toFixed(1)) + "\u202f" + unit;
		}
	}
	return Math.round(n).toLocaleString("en");
}

// rate formats a number per second. Small numbers get decimals.
export function rate(n) {
	if (n === 0) return "0";
	if (n < 0.01) return "<0.01";
	if (n < 10) return n.toFixed(n < 1 ? 2 : 1);
	return count(n);
}

export function millis(ms) {
	if (ms === null || ms === undefined) return "–";
	if (ms >= 1000) return duration(ms);
	return (ms < 10 ? ms.toFixed(ms < 1 ? 2 : 1) : ms.toFixed(0)) + "\u202fms";
}

export function duration(ms) {
	const s = Math.ceil(ms / 1000);
	if (s < 90) return s + "\u202fs";
	if (s < 5400) return Math.round(s / 60) + "\u202fmin";
	if (s < 172800) return Math.round(s / 3600) + "\u202fh";
	return Math.round(s / 86400) + "\u202fd";
}

export function percent(part) {
	const p = part * 100;
	if (p > 0 && p < 0.05) return "<0.1\u202f%";
	return (p >= 10 || p === 0 ? p.toFixed(0) : p.toFixed(1)) + "\u202f%";
}

// time formats the time of day. The whole page uses UTC, because the node's sentences and the commands do.
export const time = (when) => new Date(when).toISOString().split(/[T.]/)[1];

// moment formats a time as the node does in its sentences. It has the date unless that is today.
export function moment(when) {
	const [date] = new Date(when).toISOString().split("T");
	return `${new Date().toISOString().startsWith(date) ? "" : date + " "}${time(when)} UTC`;
}

// visible writes out control characters. They could hide or reorder text, so that one key looks like another.
export function visible(text) {
	return text.replace(/[\p{Cc}\p{Cf}]/gu, escaped);
}

const escaped = (c) => `\\u{${c.codePointAt(0).toString(16)}}`;

// partsOf returns the parts of a key of the API, which is a string or an array.
export const partsOf = (key) => [key].flat();

// partText quotes a part whose ends or spaces would be unclear, or that would look like several parts or an escape.
function partText(part) {
	if (!/^$|^[ "]| $| {2}| \/( |$)|[^\S ]/.test(part) && unescaped(part) === part) return visible(part);
	return `"${visible(part.replace(/["\\]/g, "\\$&")).replace(/[^\S ]/g, escaped)}"`;
}

export const keyText = (key) => partsOf(key).map(partText).join(" / ");

// unescaped restores the characters that this page writes out. It also reads the form \u202e, which the commands print.
export function unescaped(text) {
	return text.replace(/\\u(?:\{([\da-f]{1,5})\}|([\da-f]{4}))/g, (written, ours, theirs) => {
		const c = String.fromCodePoint(parseInt(ours ?? theirs, 16));
		return /[\p{Cc}\p{Cf}]|[^\S ]/u.test(c) ? c : written;
	});
}

// readKey is the reverse of keyText.
export function readKey(text) {
	const unquoted = (part) => part.replace(/\\u[\da-f]{4}|\\u\{[\da-f]+\}|\\(.)/gs, (code, c) => c ?? unescaped(code));
	const parts = (text + " / ").matchAll(/(?:"((?:[^"\\]|\\.)*)"|(.*?)) \/ /gsy);
	return [...parts].map(([, quoted, plain]) => (quoted === undefined ? unescaped(plain) : unquoted(quoted)));
}

// sentence prepares a text of the node for this page, which has a button where the command line needs a call.
export const sentence = (text) =>
	visible(text).replaceAll(/DELETE \/v1\/bans\?\S+ lifts the ban\./g, "“Lift ban” on the key's card ends it.");

// quota describes a plan, or the quota of an override.
export function quota({ rate, rates, burst, max, guaranteed }) {
	if (max) return `${count(max)} ${max === 1 ? "permit" : "permits"} at once`;
	const parts = [...(rates || [rate]), burst && "burst " + count(burst)];
	if (guaranteed) parts.push("guaranteed " + guaranteed);
	return parts.filter(Boolean).join(", ");
}

// options gives a select one option for each name, after an option with the value "".
export function options(select, first, names) {
	rows(
		select,
		["", ...new Set(names.filter(Boolean))],
		(name) => name,
		(name) => new Option(name || first, name),
		() => {},
	);
}

// rows gives a parent one child for each item. It reuses children by key, so they keep the focus.
export function rows(parent, items, keyOf, make, update) {
	const have = new Map();
	for (const child of parent.children) have.set(child.dataset.key, child);
	let at = parent.firstElementChild;
	for (const item of items) {
		const key = keyOf(item);
		let row = have.get(key);
		if (row) have.delete(key);
		else {
			row = make(item);
			row.dataset.key = key;
		}
		if (row === at) at = at.nextElementSibling;
		else {
			const focused = row.contains(document.activeElement) ? document.activeElement : null;
			parent.insertBefore(row, at);
			if (focused) focused.focus({ preventScroll: true });
		}
		update(row, item);
	}
	for (const gone of have.values()) gone.remove();
}

// inlineLimits is the name under which the statistics sum up all limits that requests define. It is no limit itself.
export const inlineLimits = "(inline)";

// isInline reports whether a limit is written as its definition, such as "2/h", which no name can look like.
export const isInline = (limit) => /[,=]|^[\d.]+\//.test(limit);

// rowOf returns the name under which the statistics count a limit.
export const rowOf = (limit) => (isInline(limit) ? inlineLimits : limit);
