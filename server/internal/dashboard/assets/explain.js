// The dialog that explains a key. The node writes the sentences, so the command line shows the same ones.
import { el, put, toggle, focusIsLost, moment, visible, sentence, options, rows } from "/dashboard/format.js";
import { keyText, readKey, partsOf, inlineLimits, isInline } from "/dashboard/format.js";
import { get, query, reason } from "/dashboard/stream.js";
import { addressOf } from "/dashboard/address.js";

const $ = (id) => document.getElementById(id);

// keyLink makes a link to the explanation of a key that is listed under a limit. The explanation covers all limits,
// because another limit may deny the key's requests.
export function keyLink(key, limit) {
	const a = el("a", "name", keyText(key));
	a.title = a.textContent;
	a.href = addressOf({ key: partsOf(key), from: limit });
	return a;
}

const identityOf = (key) => JSON.stringify(partsOf(key));

// isOwn reports whether a block or an override was set for exactly this key, and not for a prefix or a wider network.
export const isOwn = (o, key) => o?.key !== undefined && identityOf(o.key) === identityOf(key);

// suggest fills a list with links to the keys that the node suggests.
export function suggest(list, suggestions = []) {
	const item = ({ key, limit }) => {
		const li = el("li");
		li.append("Did you mean ", keyLink(key, limit), ` in ${limit}?`);
		return li;
	};
	rows(list, suggestions, JSON.stringify, item, () => {});
}

const chips = { allowed: ["allowed now", "ok"], denied: ["denied now", "warn"], blocked: ["blocked", "bad"] };

// verdict returns the words and the colour for the node's verdict.
function verdict(e) {
	if (e.idle) return ["not in use", "off"];
	return e.dry_run && !e.blocked ? ["dry run", "off"] : chips[e.verdict] || ["unknown", "off"];
}

// asIdle marks the explanation of a key that has no usage, denial or block under a limit. A used-up parent would deny
// any key, even a mistyped one, so that is no verdict on this key.
function asIdle(e) {
	const isKnown = e.in_use || e.denials > 0 || e.blocked || e.banned_by;
	if (isKnown || e.verdict === "unknown") return e;
	const [first, ...rest] = e.text;
	const verdict = first.replace(/^Denied now/, "The key is not in use. A request would be denied");
	return { ...e, idle: true, text: [verdict, ...rest] };
}

// gauges draws how much a key has used of each rate, or of its permits.
export function gauges(box, k) {
	const make = () => {
		const track = el("span", "track");
		track.setAttribute("aria-hidden", "true");
		track.append(el("i"));
		const gauge = el("div", "gauge");
		gauge.append(track, el("span", "note"));
		return gauge;
	};
	const rates = k.rates ?? [{ used: k.used ?? k.held, limit: k.burst }];
	rows(box, [...rates.keys()], String, make, ({ children: [track, label] }, i) => {
		const { rate, used, limit, reset_at: reset } = rates[i];
		track.firstChild.style.width = Math.min(100, (100 * used) / Math.max(1, limit)) + "%";
		toggle(track, "denied", used >= limit);
		const usage = `${used.toLocaleString("en")} of ${limit.toLocaleString("en")} used`;
		const resets = reset && "resets " + moment(reset);
		put(label, [usage, rates.length > 1 && rate, resets].filter(Boolean).join(" · "));
	});
}

// summary says in few words what was found. It has no times, so a screen reader does not repeat it at each update.
function summary({ explanations: list, suggestions }) {
	if (suggestions) return `${suggestions.length} similar ${suggestions.length === 1 ? "key" : "keys"}`;
	return list.length === 1 ? `${list[0].limit}: ${verdict(list[0])[0]}` : `${list.length} matches`;
}

// tell shows a note below the explanations, and announces it or a shorter text.
function tell(note, spoken = note) {
	put($("explain-note"), note);
	put($("explain-summary"), spoken);
}

// meantKey reads what the user has typed. If the text may also be one key as it stands, such as "a / b", it returns
// the first reading that the cluster knows.
async function meantKey(text) {
	const all = [readKey(text.trim()), [text.trim()], [text]];
	const readings = [...new Map(all.map((key) => [identityOf(key), key])).values()];
	for (const key of readings.length > 1 ? readings : []) {
		const answer = await get("/v1/explain?" + query({ key })).catch(() => null);
		if (!answer) break; // The dialog will say why.
		if (answer.explanations.length) return key;
	}
	return readings[0];
}

// idleCards is the number of limits that get a card for a key that is not in use. Each costs a query of all members.
const idleCards = 4;

export class Explanation {
	// go is called with the parts of the view that the user changes. form is the ChangeForm.
	constructor(go, form) {
		this.form = form;
		this.key = [];
		this.limit = "";
		this.from = "";
		this.names = [];
		this.likely = [];
		this.found = []; // the limits of the key's cards, which may be inline and so are in no frame
		this.pending = null;
		$("key-search").addEventListener("submit", async (e) => {
			e.preventDefault();
			const text = $("key-query").value;
			if (text.trim()) go({ key: await meantKey(text), in: "", from: "" });
		});
		document.body.addEventListener("click", (e) => {
			const link = e.target.closest("a.name");
			const wantsNewTab = e.ctrlKey || e.metaKey || e.shiftKey;
			if (!link || wantsNewTab) return;
			e.preventDefault();
			const to = new URLSearchParams(link.search);
			go({ key: to.getAll("key"), in: "", from: to.get("from") });
		});
		$("explain-limit").addEventListener("change", (e) => go({ in: e.target.value }));
		$("explain-link").addEventListener("focus", (e) => e.target.select());
		$("explain-close").addEventListener("click", () => $("explain").close());
		$("explain").addEventListener("close", () => {
			// The key stays in the address while the page asks for a token.
			if ($("main").hidden || $("explain").open) return;
			go({ key: [], in: "", from: "" });
			if (focusIsLost()) $("key-query").focus({ preventScroll: true });
		});
		setInterval(() => {
			if (!document.hidden && !this.pending) this.load();
		}, 3000);
	}

	// offer sets the limits that the user can choose from. likely begins with those under which the user may want to
	// change a key that is not in use.
	offer(names, likely = this.likely) {
		this.names = names;
		this.likely = [...new Set(likely)].slice(0, idleCards);
		options($("explain-limit"), "All limits", [...names, ...this.found, this.limit]);
	}

	// show opens the dialog for the key of a view, or closes it if the view has none.
	show(view) {
		if (identityOf(view.key) !== identityOf(this.key)) this.found = [];
		this.key = view.key;
		this.limit = view.in;
		this.from = view.from;
		$("change").close();
		if (!this.key.length) return $("explain").close();
		this.offer(this.names);
		$("explain-limit").value = this.limit;
		$("explain-link").value = location.origin + addressOf({ key: this.key, in: this.limit, from: this.from });
		$("explanations").replaceChildren();
		suggest($("suggestions"));
		put($("explain-h"), keyText(this.key));
		put($("explain-status"), "");
		tell("Querying the members …", "");
		if (!$("explain").open) $("explain").showModal();
		else if (focusIsLost()) $("explain-h").focus(); // The user has followed a suggestion.
		this.load();
	}

	async load() {
		if (!$("explain").open) return;
		this.pending?.abort();
		const pending = new AbortController();
		this.pending = pending;
		try {
			const answer = await this.explain(pending.signal);
			if (!this.limit) this.found = answer.explanations.map((e) => e.limit).sort();
			this.offer(this.names);
			this.draw(answer.explanations);
			tell(sentence(answer.text.join(" ")), summary(answer));
			suggest($("suggestions"), answer.suggestions);
		} catch (err) {
			if (!pending.signal.aborted) this.withdraw("The key cannot be explained. " + reason(err));
		}
		if (this.pending === pending) this.pending = null;
	}

	// withdraw replaces the cards with a note, because their verdicts and times hold only for a moment.
	withdraw(note) {
		if (!$("explain").open) return;
		this.draw([]);
		suggest($("suggestions"));
		tell(note);
	}

	// explain queries the node. The node leaves out a limit under which the key has refilled, so explain adds the limit
	// under which the key was clicked, or else some likely ones. Otherwise the key would have no card, and no buttons.
	async explain(signal) {
		const { key, limit, from } = this;
		const answer = await get("/v1/explain?" + query({ key, limit }), signal);
		answer.explanations = answer.explanations.map((e) => (e.verdict === "denied" ? asIdle(e) : e));
		if (limit) return answer;
		let wanted = answer.explanations.length ? [] : this.likely;
		if (this.names.includes(from)) wanted = [from];
		else if (from === inlineLimits) wanted = []; // The node has found the key under each that it knows.
		const hasCard = (name) => answer.explanations.some((e) => e.limit === name && isOwn(e, key));
		const under = async (name) => (await get("/v1/explain?" + query({ key, limit: name }), signal)).explanations;
		const more = await Promise.all(wanted.filter((name) => !hasCard(name)).map(under));
		const added = more.flat().filter((e) => isOwn(e, key));
		return { ...answer, explanations: [...answer.explanations, ...added.map(asIdle)] };
	}

	// draw puts the cards that deny first, unless that would move a button away from the pointer. Otherwise each card
	// keeps its place, and new cards come last.
	draw(list) {
		const identity = (e) => JSON.stringify([e.limit, e.key]);
		const places = new Map([...$("explanations").children].map((card, i) => [card.dataset.key, i]));
		const place = (e) => places.get(identity(e)) ?? places.size;
		const isPointedAt = $("explanations").querySelector("button:hover") !== null;
		const passes = (e) => Number(isPointedAt || e.idle || !["blocked", "denied"].includes(e.verdict));
		const hadFocus = !focusIsLost();
		rows(
			$("explanations"),
			list.toSorted((a, b) => passes(a) - passes(b) || place(a) - place(b)),
			identity,
			(e) => this.card(e),
			(card, e) => {
				card.explanation = e;
				const [word, kind] = verdict(e);
				put(card.querySelector(".chip"), word);
				card.querySelector(".chip").className = "chip " + kind;
				put(card.querySelector(".verdict"), visible(e.text[0]));
				card.querySelector(".gauges").hidden = e.unresponsive || e.burst <= 0;
				gauges(card.querySelector(".gauges"), e);
				rows(
					card.querySelector("ul"),
					[...e.text.keys()].slice(1),
					String,
					() => el("li"),
					(li, i) => put(li, visible(e.text[i])),
				);
				card.querySelector(".reset").hidden = e.algorithm === "concurrency";
				card.querySelector(".remove").hidden = !isOwn(e.override, e.key);
				card.querySelector(".unblock").hidden = !isOwn(e.block, e.key);
				card.querySelector(".lift").hidden = !e.banned_by;
			},
		);
		if (hadFocus && focusIsLost()) $("explain-h").focus();
	}

	card({ key, limit }) {
		const card = el("section", "explanation");
		const title = el("h3");
		title.append(el("span", "name", keyText(key)), el("span", "note", " in "), limit, el("span", "chip"));
		const buttons = el("div", "buttons for-admin");
		const back = { status: $("explain-status"), heading: $("explain-h") };
		for (const [action, label] of [
			["block", "Block"],
			["unblock", "Unblock"],
			["lift", "Lift ban"],
			["raise", "Raise"],
			["reset", "Reset"],
			["remove", "Remove override"],
		]) {
			const button = el("button", "quiet " + action, label);
			button.type = "button";
			button.setAttribute("aria-label", `${label}: ${keyText(key)} in ${limit}`);
			button.addEventListener("click", () => this.form[action](card.explanation, back));
			buttons.append(button);
		}
		card.append(title, el("p", "verdict"), el("div", "gauges"), el("ul"), buttons);
		if (isInline(limit)) {
			for (const button of buttons.querySelectorAll(".block, .raise")) button.hidden = true;
			card.append(el("p", "note for-admin", "An inline limit has no blocks or overrides. Define it by name for those."));
		}
		return card;
	}
}
