// The list of overrides. The page holds only one page of them.
import { el, put, count, duration, moment, keyText, visible, quota, options, rows } from "/dashboard/format.js";
import { get, query, reason } from "/dashboard/stream.js";
import { cell } from "/dashboard/views.js";
import { keyLink } from "/dashboard/explain.js";

const $ = (id) => document.getElementById(id);

const pageSize = 10;

// savesNothing is true if no node has a state directory. Then even an entry without expiry has an end.
export let savesNothing = false;

export function setSavesNothing(isSo) {
	savesNothing = Boolean(isSo);
}

// subject says which keys an override is for.
export function subject(o) {
	if (o.key !== undefined) return keyText(o.key);
	return keyText(o.prefix) + (Array.isArray(o.prefix) ? " / …" : "…");
}

export const kind = (o) => (o.block ? "block" : "override");

// effect says what an override gives to its keys.
export function effect(o) {
	if (o.block) return "blocked";
	return [o.plan && "plan " + o.plan, quota(o)].filter(Boolean).join(", ");
}

export class Overrides {
	// form is the ChangeForm.
	constructor(form) {
		this.form = form;
		this.cursors = [""]; // of the page on show, and of the pages before it
		this.next = "";
		this.loads = 0;
		$("overrides-limit").addEventListener("change", () => this.turn([""]));
		$("overrides-previous").addEventListener("click", () => {
			if (this.cursors.length > 1) this.turn(this.cursors.slice(0, -1));
		});
		$("overrides-next").addEventListener("click", () => {
			if (this.next) this.turn([...this.cursors, this.next]);
		});
		setInterval(() => {
			if (!document.hidden && !$("main").hidden) this.load();
		}, 10000);
	}

	// offer sets the limits that the user can choose from.
	offer(names) {
		options($("overrides-limit"), "All limits", [...names, $("overrides-limit").value]);
	}

	turn(cursors) {
		this.cursors = cursors;
		this.next = "";
		put($("overrides-status"), "");
		return this.load();
	}

	async load() {
		const mine = ++this.loads;
		const limit = $("overrides-limit").value;
		let page;
		try {
			page = await get("/v1/overrides?" + query({ limit, cursor: this.cursors.at(-1), count: pageSize }));
		} catch (err) {
			put($("overrides-note"), "cannot be updated: " + reason(err));
			return;
		}
		if (mine !== this.loads) return;
		const isFirst = this.cursors.length === 1;
		if (!page.overrides.length && !isFirst) return this.turn(this.cursors.slice(0, -1));
		this.next = page.next;
		put($("overrides-note"), page.total ? page.total.toLocaleString("en") + " in all" : "");
		put($("overrides-page"), `page ${this.cursors.length} of ${count(Math.ceil(page.total / pageSize))}`);
		$("overrides-table").hidden = page.overrides.length === 0;
		put($("overrides-empty"), `No block or override has been set${limit && " under " + limit}.`);
		$("overrides-empty").hidden = page.overrides.length > 0;
		$("overrides-pages").hidden = isFirst && !page.next;
		// A button that is really disabled would lose the focus.
		$("overrides-previous").setAttribute("aria-disabled", isFirst);
		$("overrides-next").setAttribute("aria-disabled", !page.next);
		const identity = (o) => JSON.stringify([o.limit, o.key, o.prefix, o.block, Boolean(o.until)]);
		rows($("overrides"), page.overrides, identity, (o) => this.row(o), update);
	}

	row(o) {
		const tr = el("tr");
		const th = el("th", "who");
		th.scope = "row";
		if (o.key !== undefined) th.append(keyLink(o.key, o.limit));
		else th.append(el("span", "name", subject(o)), el("span", "tag", "prefix"));
		th.append(el("span", "sub", "in " + o.limit));
		tr.append(th);
		cell(tr, "Gets", "gets").append(el("span"), el("span", "sub error"));
		cell(tr, "Ends", "ends").append(el("span"), el("span", "sub"));
		cell(tr, "Note", "by").append(el("span"), el("span", "sub"));
		const button = el("button", "quiet", "Remove");
		button.type = "button";
		button.setAttribute("aria-label", `Remove the ${kind(o)} of ${subject(o)} in ${o.limit}`);
		const back = { status: $("overrides-status"), heading: $("overrides-h") };
		button.addEventListener("click", () => this.form.remove({ override: tr.override }, back));
		cell(tr, "", "n for-admin").append(button);
		return tr;
	}
}

function update(tr, o) {
	tr.override = o;
	const fill = (selector, text, below) => {
		put(tr.querySelector(selector).firstChild, text);
		put(tr.querySelector(selector).lastChild, below);
	};
	fill(".gets", effect(o), o.unused ? "no effect: " + o.unused : "");
	tr.querySelector(".gets").firstChild.className = o.block ? "chip bad" : "";
	if (o.until) fill(".ends", "in " + duration(Math.max(0, new Date(o.until) - Date.now())), moment(o.until));
	else if (savesNothing) fill(".ends", "when all replicas stop", "no node saves its state");
	else fill(".ends", "never", "");
	fill(".by", visible(o.note || "–"), visible(`${o.by ? "by " + o.by : "set"} at ${moment(o.at)}`));
}
