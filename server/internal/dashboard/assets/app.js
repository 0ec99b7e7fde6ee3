// The page follows one stream of frames. It fetches keys and the history of the selected limit separately.
import { put, count, rate, moment, inlineLimits } from "/dashboard/format.js";
import { Stream, get, getLimit, setToken, hasToken, ApiError } from "/dashboard/stream.js";
import { Chart } from "/dashboard/chart.js";
import { tiles, members, Events, notices, withoutNode } from "/dashboard/views.js";
import { Limits, definition, plans, sources, keys, denials } from "/dashboard/limits.js";
import { readView, addressOf } from "/dashboard/address.js";
import { Explanation } from "/dashboard/explain.js";
import { KeySearch } from "/dashboard/search.js";
import { Overrides, setSavesNothing } from "/dashboard/overrides.js";
import { ChangeForm } from "/dashboard/change.js";

const $ = (id) => document.getElementById(id);

// view is what the user chose. page.limit is the limit in the detail: the chosen one, or else the one that denies most.
let view = {};
const page = { limit: "", known: false, frame: null, top: undefined, quiet: 0 };

const traffic = new Chart($("traffic"), $("traffic-legend"), 250);
const detail = new Chart($("detail-chart"), $("detail-legend"), 130);
const events = new Events();
const limits = new Limits(go);
const form = new ChangeForm(changed);
const explanation = new Explanation(go, form);
const overrides = new Overrides(form);
const search = new KeySearch();
const stream = new Stream(receive, link);

// go changes parts of the view. Each change but typing is a step for the Back button.
function go(change) {
	const address = addressOf({ ...view, ...change });
	if ("find" in change) history.replaceState(null, "", address);
	else if (address !== addressOf(view)) history.pushState(null, "", address);
	applyView();
	if (change.limit) reveal();
}

// applyView makes the page show the view of the address.
function applyView() {
	const before = view;
	view = readView();
	for (const input of $("scope").elements) input.checked = input.value === view.scope;
	if (view.find !== before.find && $("find").value.trim() !== view.find) $("find").value = view.find;
	for (const name of tabs) {
		$("tab-" + name).setAttribute("aria-selected", name === view.keys);
		$("tab-" + name).tabIndex = name === view.keys ? 0 : -1;
	}
	$("keys-panel").setAttribute("aria-labelledby", "tab-" + view.keys);
	keys(page.top, view.keys);
	if (view.limit !== before.limit) page.limit = "";
	if (page.frame) showLimits(page.frame);
	if (!$("main").hidden) explanation.show(view);
	if (view.scope !== before.scope || view.find !== before.find) open();
}
addEventListener("popstate", applyView);

function open() {
	const q = new URLSearchParams({ scope: view.scope });
	if (view.find) q.set("find", view.find);
	page.pinned = view.limit;
	if (view.limit) q.set("limit", view.limit);
	stream.open("/v1/dashboard/stream?" + q);
}

function receive(name, data) {
	if (name === "history") begin(data);
	else if (name === "frame") show(data);
}

// begin starts again with a new stream. Seconds are missing, and the node may have restarted.
function begin(past) {
	traffic.fill(past);
	events.clear();
	if (page.limit) recall();
	fetchAccess();
}

// fetchAccess shows the buttons for changes only to a caller who may use them.
async function fetchAccess() {
	const access = await get("/v1/dashboard/access").catch(() => null);
	if (access) document.body.dataset.role = access.admin ? "admin" : access.tokens ? "reader" : "remote";
}

// changed shows the effect of a change that this page has made.
function changed() {
	explanation.load();
	overrides.load();
	denialsDue = 0;
	top();
}

// fetchDefinition shows what the frames lack of the selected limit: its plans, and where it comes from.
async function fetchDefinition() {
	const { name, known } = page.frame.limits.find((l) => l.name === page.limit) || {};
	if (!known) return;
	const limit = await getLimit(name).catch(() => null);
	if (!limit || name !== page.limit) return;
	plans(limit.plans);
	$("adopted").hidden = limit.origin !== "adopted";
}

function link(state, why) {
	$("link").dataset.state = state;
	put($("link"), { wait: "connecting", live: "live", lost: "reconnecting", token: "token needed" }[state]);
	$("link").title = why;
	$("login").hidden = state !== "token";
	$("sign-out").hidden = state === "token" || !hasToken();
	if (state !== "wait") showLoss(state === "lost" && !$("main").hidden ? why : "");
	$("loading").hidden = state === "token" || state === "live" || !$("main").hidden;
	put($("loading"), state === "lost" ? `Cannot load the dashboard: ${why}.` : "Loading …");
	if (state === "token") {
		$("main").hidden = true;
		$("key-search").hidden = true;
		for (const dialog of document.querySelectorAll("dialog")) dialog.close();
		put(
			$("login-why"),
			hasToken()
				? "The token was not accepted: " + why
				: "It needs the role read, or admin for changes. It is kept only until this tab is closed.",
		);
		withoutAccess();
		$("token").focus();
	}
}

// withoutAccess withdraws what the page has learned with a token, and shows outside of its main part.
function withoutAccess() {
	document.title = "Jatah";
	put($("node"), location.host);
	put($("version"), "");
	$("ready").hidden = true;
	$("notices").replaceChildren();
}

// showLoss says why the page has lost its node, and withdraws what it cannot know any more. "" ends the loss.
function showLoss(why) {
	$("lost").hidden = !why;
	$("main").classList.toggle("stale", Boolean(why));
	if (!why) return;
	const since = moment(page.updated);
	const text = `This page has had no contact with its node ${page.frame.node} since ${since}: ${why}.`;
	put($("lost"), text + " What it still shows is from that time.");
	document.title = "No contact – Jatah";
	$("ready").hidden = true;
	withoutNode(since);
	explanation.withdraw(text);
}

function show(f) {
	page.frame = f;
	page.updated = Date.now();
	if ($("link").dataset.state !== "live") link("live", "");
	const names = f.limits.map((l) => l.name).filter((name) => name !== inlineLimits);
	const known = f.limits.filter((l) => l.known).map((l) => l.name);
	explanation.offer(names, [...known.filter((name) => name === page.limit), ...known]);
	overrides.offer(names);
	if ($("main").hidden) {
		$("main").hidden = false;
		$("key-search").hidden = false;
		explanation.show(view);
	}
	document.title = f.node + " – Jatah";
	put($("node"), f.node);
	$("ready").hidden = false;
	put($("ready"), f.ready ? "ready" : "not ready");
	$("ready").className = "chip " + (f.ready ? "ok" : "warn");
	put($("version"), f.version ? "Jatah " + f.version : "Jatah");
	notices(f);
	tiles(f);
	members(f);
	events.add(f.events);
	traffic.add(f.time, f.now.allowed, f.now.denied);
	fetchDenials();
	const l = showLimits(f);
	if (f.events.length) {
		// An event may tell of a new override, definition or member.
		setSavesNothing(f.saves_nothing);
		overrides.load();
		fetchDefinition();
	}
	if (l && detail.ready) detail.add(f.time, l.now.allowed, l.now.denied);
}

const byDenials = (a, b) => b.smooth.denied - a.smooth.denied || b.denied - a.denied || b.allowed - a.allowed;

// showLimits draws the list of limits and one limit in detail. It returns that limit, if there is one.
function showLimits(f) {
	let l = f.limits.find((x) => x.name === (view.limit || page.limit));
	if (!l && !view.limit) l = [...f.limits].sort(byDenials)[0];
	if (!l && view.limit !== page.pinned) return open(); // A frame has only the busiest limits, so ask by name.
	const name = l ? l.name : "";
	const wasKnown = page.known;
	page.known = l?.known;
	if (name !== page.limit) select(name);
	else if (!wasKnown) fetchDefinition(); // The instances can report a new limit before this server has adopted it.
	limits.show(f, name, view);
	$("detail").hidden = !l;
	$("no-limit").hidden = Boolean(l) || !view.limit;
	put($("no-limit"), `There is no limit “${view.limit}”. Choose one from the list.`);
	if (!l) return;
	const parts = [definition(l)];
	if (l.dry_run) parts.push(`dry run: this limit denies nothing, but would deny ${rate(l.dry)}/s`);
	parts.push(`${count(l.allowed)} allowed and ${count(l.denied)} denied since the start`);
	put($("detail-h"), name);
	put($("definition"), parts.join(" · "));
	sources(l);
	return l;
}

// select empties the detail, and asks for the history and the keys of another limit.
function select(name) {
	page.limit = name;
	page.top = undefined;
	detail.clear();
	if (!name) return;
	keys(page.top, view.keys);
	plans();
	$("adopted").hidden = true;
	fetchDefinition();
	search.begin(name);
	top();
	recall();
}

// recall fills the chart of the selected limit with its history.
let recalls = 0;
async function recall() {
	const mine = ++recalls;
	detail.ready = false;
	let past = null;
	try {
		past = await get("/v1/dashboard/history?" + new URLSearchParams({ scope: view.scope, limit: page.limit }));
	} catch {
		/* The chart then begins now. */
	}
	if (mine !== recalls) return; // The user has chosen another limit meanwhile.
	if (past) detail.fill(past);
	detail.ready = true;
}

// reveal scrolls to the detail if it is below the window.
function reveal() {
	const box = $("detail").getBoundingClientRect();
	if (box.top > innerHeight - 120)
		$("detail").scrollIntoView({
			block: "start",
			behavior: matchMedia("(prefers-reduced-motion: reduce)").matches ? "auto" : "smooth",
		});
}

let pending = null;
async function top() {
	const name = page.limit;
	if (!name || document.hidden || $("link").dataset.state === "token") return;
	if (pending) pending.abort();
	pending = new AbortController();
	try {
		const t = await get("/v1/top?" + new URLSearchParams({ limit: name, n: "10" }), pending.signal);
		if (page.limit !== name) return;
		page.top = t.limits[0] || null;
		keys(page.top, view.keys);
		put($("keys-note"), coverage(t));
		showDenials();
	} catch (err) {
		if (err instanceof ApiError && page.limit === name) put($("keys-note"), "Keys cannot be shown: " + err.message);
	}
}

// Every member answers /v1/top, so the page polls less often in a large cluster: 12 s more with 300 members.
const memberDelay = () => 40 * (page.frame?.k ?? 0);
function pollTop() {
	top();
	setTimeout(pollTop, 3000 + memberDelay());
}
setTimeout(pollTop, 3000);

// coverage says which time and which members an answer of /v1/top covers.
function coverage(t) {
	const most = (field) => Math.max(0, ...t.limits.map((l) => l[field]));
	let text = `whole cluster, last ${Math.ceil(most("span_ms") / 1000) || 60} s`;
	if (most("sample") > 1) text += ", estimated from a sample";
	return t.missing.length ? `${text}, without ${t.missing.join(", ")}` : text;
}

// fetchDenials fills "Who is denied". The answer covers all limits, so the polling interval grows with their number.
let denialsDue = 0;
let topOfAll = null;
async function fetchDenials() {
	if (document.hidden || performance.now() < denialsDue) return;
	denialsDue = performance.now() + 2500 + 10 * page.frame.limits_total + memberDelay();
	try {
		topOfAll = await get("/v1/top?n=6");
		showDenials();
	} catch (err) {
		topOfAll = null;
		put($("denials-note"), "cannot be updated: " + err.message);
	}
}

// showDenials takes the chosen limit from its own panel, so that a key has the same count in both.
function showDenials() {
	if (!topOfAll) return;
	const limits = topOfAll.limits.map((l) => (l.limit === page.top?.limit ? page.top : l));
	const enforced = limits.filter((l) => !l.dry_run);
	denials(enforced, go);
	put($("denials-note"), coverage({ ...topOfAll, limits }));
}

// A hidden page closes its stream after a minute.
document.addEventListener("visibilitychange", () => {
	clearTimeout(page.quiet);
	if (document.hidden)
		page.quiet = setTimeout(() => {
			stream.close();
			page.asleep = true;
		}, 60000);
	else if (page.asleep) {
		page.asleep = false;
		open();
	}
});

$("scope").addEventListener("change", (e) => go({ scope: e.target.value }));

let typing = 0;
$("find").addEventListener("input", () => {
	clearTimeout(typing);
	typing = setTimeout(() => go({ find: $("find").value.trim() }), 250);
});

$("login").addEventListener("submit", (e) => {
	e.preventDefault();
	setToken($("token").value.trim());
	$("token").value = "";
	open();
});

function signOut() {
	stream.close();
	setToken("");
	delete document.body.dataset.role;
	link("token", "");
}
$("sign-out").addEventListener("click", signOut);
$("other-token").addEventListener("click", signOut);

const tabs = ["denied", "used"];
for (const name of tabs) {
	const tab = $("tab-" + name);
	tab.addEventListener("click", () => go({ keys: name }));
	tab.addEventListener("keydown", (e) => {
		if (!["ArrowLeft", "ArrowRight", "Home", "End"].includes(e.key)) return;
		e.preventDefault();
		const to = e.key === "Home" ? tabs[0] : e.key === "End" ? tabs[1] : tabs[1 - tabs.indexOf(name)];
		go({ keys: to });
		$("tab-" + to).focus();
	});
}

addEventListener("themechange", () => {
	traffic.restyle();
	detail.restyle();
});

applyView();
