// The parts of the page that show limits and their keys.
import { el, put, toggle, count, rate, percent, quota, rows, rowOf } from "/dashboard/format.js";
import { keyLink } from "/dashboard/explain.js";
import { cell } from "/dashboard/views.js";

const $ = (id) => document.getElementById(id);

const meanings = {
	local: "locally, without a round trip",
	owner: "forwarded to the key's owner",
	fallback: "without the owner, and counted later",
	deny: "denied by fallback",
	allow: "allowed by fallback",
	other: "denied by a parent, a ban or a deadline",
};

// definition describes a limit. The short form leaves out the usual algorithm and the fallback.
export function definition(l, short) {
	if (!l.known) return "defined in the requests or at other members · " + l.mode;
	const parts = [l.algorithm === "concurrency" ? l.burst + " permits at once" : l.rate];
	if (l.algorithm !== "concurrency" && l.burst) parts.push("burst " + count(l.burst));
	if (!short || (l.algorithm !== "token_bucket" && l.algorithm !== "concurrency"))
		parts.push(l.algorithm.replaceAll("_", " "));
	if (l.parent) parts.push("parent " + l.parent);
	parts.push(l.mode);
	if (!short) parts.push("fallback " + l.fallback);
	return parts.join(" · ");
}

// plans draws the plans of a limit, by name.
export function plans(byName = {}) {
	const list = Object.entries(byName);
	$("plans-part").hidden = list.length === 0;
	rows(
		$("plans"),
		list,
		([name]) => name,
		([name]) => {
			const row = el("div");
			row.append(el("dt", "", name), el("dd"));
			return row;
		},
		(row, [, plan]) => put(row.lastChild, quota(plan)),
	);
}

export function sources(l) {
	const all = l.sources.map((s) => ({ ...s, sum: s.allowed + s.denied }));
	const total = all.reduce((sum, s) => sum + s.sum, 0);
	const busy = all.filter((s) => s.sum > 0);
	const list = busy.length ? busy : [{ source: "local", allowed: 0, denied: 0, sum: 0 }];
	rows(
		$("sources"),
		list,
		(s) => s.source,
		(s) => {
			const li = el("li");
			const track = el("span", "track two");
			track.setAttribute("aria-hidden", "true");
			track.append(el("i", "a"), el("i", "r"));
			li.append(
				el("span", "name", s.source),
				el("span", "sub", meanings[s.source] || ""),
				track,
				el("span", "val"),
			);
			return li;
		},
		(li, s) => {
			li.querySelector("i.a").style.width = (total ? (100 * s.allowed) / total : 0) + "%";
			li.querySelector("i.r").style.width = (total ? (100 * s.denied) / total : 0) + "%";
			put(li.querySelector(".val"), total ? percent(s.sum / total) : "idle");
		},
	);
}

// Rows are sorted by smoothed rates, so that they do not swap places every second.
const columns = [
	{ id: "name", name: "Limit", of: (l) => l.name },
	{ id: "allowed", name: "Allowed/s", n: true, of: (l) => l.smooth.allowed },
	{ id: "denied", name: "Denied/s", n: true, of: (l) => l.smooth.denied },
	{
		id: "part",
		name: "Denied",
		n: true,
		of: (l) => l.smooth.denied / Math.max(1e-9, l.smooth.allowed + l.smooth.denied),
	},
	{ id: "waited", name: "Waited", hint: "Decisions that waited for another node", n: true, of: (l) => l.waited },
	{ id: "keys", name: "Keys", n: true, of: (l) => l.keys },
];

export class Limits {
	// go is called with the parts of the view that the user changes.
	constructor(go) {
		this.go = go;
		this.frame = null;
		for (const c of columns) {
			const th = el("th", c.n ? "n" : "");
			th.scope = "col";
			const b = el("button", "sort", c.name);
			b.type = "button";
			if (c.hint) b.title = c.hint;
			b.addEventListener("click", () => {
				const down = this.sort === c.id ? !this.down : Boolean(c.n);
				go({ sort: (down ? "-" : "") + c.id });
			});
			th.append(b);
			c.head = th;
			$("limits-head").append(th);
		}
	}

	show(f, chosen, view) {
		this.frame = f;
		this.chosen = chosen;
		this.find = view.find.toLowerCase();
		this.down = view.sort.startsWith("-");
		this.sort = view.sort.replace("-", "");
		this.draw();
	}

	draw() {
		for (const c of columns) {
			if (c.id === this.sort) c.head.setAttribute("aria-sort", this.down ? "descending" : "ascending");
			else c.head.removeAttribute("aria-sort");
		}
		const f = this.frame;
		if (!f) return;
		const of = columns.find((c) => c.id === this.sort).of;
		const list = [...f.limits]
			.filter((l) => l.name.toLowerCase().includes(this.find) || l.name === rowOf(this.find))
			.sort((a, b) => {
				const x = of(a),
					y = of(b);
				const order = x < y ? -1 : x > y ? 1 : 0;
				return (this.down ? -order : order) || (a.name < b.name ? -1 : 1);
			});
		put(
			$("limits-note"),
			f.limits_matching > list.length
				? "the " + list.length + " busiest of " + count(f.limits_matching)
				: f.limits_total === 1
					? "1 limit"
					: count(f.limits_total) + " limits",
		);
		$("limits-empty").hidden = list.length > 0;
		put(
			$("limits-empty"),
			f.limits_total
				? "No limit has “" + this.find + "” in its name."
				: "No limits yet. Define one in your code, or run: jatah serve --limit api=100/min,burst=20",
		);
		rows(
			$("limits-rows"),
			list,
			(l) => l.name,
			(l) => {
				const tr = el("tr");
				const th = el("th", "who");
				th.scope = "row";
				const b = el("button", "pick");
				b.type = "button";
				b.append(el("span", "name", l.name));
				b.title = l.name;
				b.addEventListener("click", () => this.go({ limit: l.name }));
				th.append(b, el("span", "tag"), el("span", "sub"));
				tr.append(th);
				for (const c of columns.slice(1)) cell(tr, c.name, "n " + c.id);
				const track = el("span", "track two");
				track.setAttribute("aria-hidden", "true");
				track.append(el("i", "a"), el("i", "r"));
				tr.querySelector(".part").append(track, el("span", "val"));
				tr.addEventListener("click", (e) => {
					if (!e.target.closest("button") && !String(getSelection())) this.go({ limit: l.name });
				});
				return tr;
			},
			(tr, l) => {
				const all = l.now.allowed + l.now.denied;
				put(
					tr.querySelector(".tag"),
					l.dry_run ? "dry run" + (l.dry > 0 ? ", would deny " + rate(l.dry) + "/s" : "") : "",
				);
				put(tr.querySelector(".sub"), definition(l, true));
				put(tr.querySelector(".allowed"), rate(l.now.allowed));
				put(tr.querySelector(".denied"), rate(l.now.denied));
				put(tr.querySelector(".part .val"), all ? percent(l.now.denied / all) : "idle");
				tr.querySelector("i.a").style.width = (all ? (100 * l.now.allowed) / all : 0) + "%";
				tr.querySelector("i.r").style.width = (all ? (100 * l.now.denied) / all : 0) + "%";
				put(tr.querySelector(".waited"), l.smooth.allowed + l.smooth.denied ? percent(l.waited) : "–");
				put(tr.querySelector(".keys"), count(l.keys) + (l.permits ? " · " + count(l.permits) + " held" : ""));
				toggle(tr, "chosen", l.name === this.chosen);
				tr.querySelector(".pick").setAttribute("aria-pressed", l.name === this.chosen ? "true" : "false");
			},
		);
	}
}

// keyCell makes the first cell of a key's row: its name above a bar.
function keyCell(key, limit) {
	const th = el("th", "who");
	th.scope = "row";
	const track = el("span", "track denied");
	track.setAttribute("aria-hidden", "true");
	track.append(el("i"));
	const line = el("span", "line");
	line.append(keyLink(key, limit), el("span", "chip warn shared"), el("span", "chip bad blocked"));
	th.append(line, track);
	return th;
}

// markKey says in a key's row what an operator must know before changing the key.
function markKey(tr, k) {
	put(tr.querySelector(".shared"), k.shared ? "shared by all keys" : "");
	put(tr.querySelector(".blocked"), k.blocked ? "blocked" : "");
}

// estimate formats a count that may be too low by up to error, such as "43 to 45".
const estimate = (n, error) => (count(n) === count(n + error) ? count(n) : `${count(n)} to ${count(n + error)}`);

// denials draws the keys that were denied most, over all the given limits of /v1/top.
export function denials(limits, go) {
	const all = limits.flatMap((l) => l.denied.map((k) => ({ ...k, limit: l.limit })));
	const list = all.sort((a, b) => b.denied - a.denied).slice(0, 6);
	put($("denials-empty"), "Nobody was denied in the last minute.");
	$("denials-empty").hidden = list.length > 0;
	rows(
		$("denials"),
		list,
		(k) => JSON.stringify([k.limit, k.key]),
		(k) => {
			const button = el("button", "pick", k.limit);
			button.type = "button";
			button.addEventListener("click", () => go({ limit: k.limit, keys: "denied" }));
			const tr = el("tr");
			tr.append(keyCell(k.key, k.limit), el("td"), el("td", "n"));
			tr.cells[1].append(button);
			return tr;
		},
		(tr, k) => {
			tr.querySelector("i").style.width = (100 * k.denied) / list[0].denied + "%";
			markKey(tr, k);
			put(tr.cells[2], estimate(k.denied, k.denied_error));
		},
	);
}

// keys draws the keys of one limit of /v1/top. l is undefined while it loads. which is "denied" or "used".
export function keys(l, which) {
	const list = l ? l[which] : [];
	put($("keys-count"), which === "used" ? "Tokens" : "Denials");
	$("keys-empty").hidden = list.length > 0;
	const nobody = which === "used" ? "Nobody used this limit" : "Nobody was denied";
	put($("keys-empty"), l === undefined ? "Loading …" : nobody + " in the last minute.");
	const most = Math.max(1, ...list.map((k) => k[which]));
	rows(
		$("keys"),
		list,
		(k) => JSON.stringify([l.limit, k.key]),
		(k) => {
			const tr = el("tr");
			tr.append(keyCell(k.key, l.limit), el("td", "n sum"));
			return tr;
		},
		(tr, k) => {
			tr.querySelector(".track").className = "track " + which;
			tr.querySelector("i").style.width = (100 * k[which]) / most + "%";
			markKey(tr, k);
			put(tr.querySelector(".sum"), estimate(k[which], k[which + "_error"]));
		},
	);
}
