// The search for keys within the limit on show.
import { el, put, unescaped, inlineLimits } from "/dashboard/format.js";
import { get, query, reason } from "/dashboard/stream.js";
import { gauges, keyLink } from "/dashboard/explain.js";

const $ = (id) => document.getElementById(id);

const pageSize = 10;
const fullestSize = 25;

function row(k, limit) {
	const th = el("th", "who");
	th.scope = "row";
	th.append(keyLink(k.key, limit), el("span", "tag", k.plan || ""));
	const tr = el("tr");
	tr.append(th, el("td"));
	gauges(tr.lastChild, k);
	return tr;
}

function summary({ keys, next, truncated, missing }, above) {
	let text = `${keys.length} ${keys.length === 1 ? "key" : "keys"} in use${next ? ", and more" : ""}.`;
	if (above) text = `${truncated ? "Only the fullest keys" : "Keys"} at ${above}% or more: ${keys.length}.`;
	if (missing.length) text += ` These members did not answer: ${missing.join(", ")}.`;
	return text;
}

export class KeySearch {
	constructor() {
		$("contains-form").addEventListener("submit", (e) => {
			e.preventDefault();
			if (!$("inline-limit").disabled) this.limit = $("inline-limit").value.trim();
			this.contains = unescaped($("key-text").value.trim());
			this.above = $("above").value;
			this.find("");
		});
		$("found-more").addEventListener("click", () => {
			$("found-note").focus({ preventScroll: true }); // The button goes away.
			this.find(this.next);
		});
	}

	// begin forgets what was found, and makes the next search look in another limit. Keys are listed for one limit at
	// a time, so the user must say which of the inline limits is meant.
	begin(limit) {
		this.limit = limit;
		$("inline-limit").hidden = $("inline-limit").disabled = limit !== inlineLimits;
		this.clear("");
	}

	clear(note) {
		this.pending?.abort();
		this.pending = new AbortController();
		$("found-table").hidden = true;
		$("found-more").hidden = true;
		put($("found-note"), note);
	}

	// find shows the next keys after a cursor.
	async find(cursor) {
		this.clear("Searching …");
		const { limit, contains, above } = this;
		const count = above ? fullestSize : pageSize;
		const { signal } = this.pending;
		let page;
		try {
			page = await get("/v1/keys?" + query({ limit, contains, above, cursor, count }), signal);
		} catch (err) {
			if (!signal.aborted) put($("found-note"), reason(err));
			return;
		}
		this.next = page.next;
		$("found").replaceChildren(...page.keys.map((k) => row(k, limit)));
		$("found-table").hidden = page.keys.length === 0;
		$("found-more").hidden = !page.next;
		put($("found-note"), summary(page, above));
	}
}
