// The form that blocks, raises or resets a key, or removes an override or a ban. No update of the page touches it.
import { el, put, toggle, focusIsLost, keyText, quota, moment, visible, sentence } from "/dashboard/format.js";
import { getLimit, send, query, reason, ApiError } from "/dashboard/stream.js";
import { isOwn, suggest } from "/dashboard/explain.js";
import { subject, kind, effect, savesNothing } from "/dashboard/overrides.js";

const $ = (id) => document.getElementById(id);

const fields = ["plan", "rate", "burst", "max", "for", "note"];

// aliases names the field of the form for those fields of the API that the form lacks.
const aliases = { rates: "rate", until: "for" };

// JSON carries only UTF-8, so the node has replaced other bytes.
const notUTF8 = " If “\ufffd” stands for bytes that are not UTF-8, this change misses the key.";

const input = (name) => $("change-" + name);

// offer shows only the named fields. The others are disabled too, so they are neither checked nor sent.
function offer(names) {
	for (const name of fields) {
		input(name).disabled = !names.includes(name);
		input(name).parentElement.hidden = input(name).disabled;
	}
}

// entered returns the filled fields as a body for PUT /v1/overrides.
function entered() {
	const body = {};
	for (const [name, value] of new FormData($("change-form"))) {
		if (value.trim()) body[name] = input(name).type === "number" ? Number(value) : value.trim();
	}
	if (body.rate?.includes(",")) {
		body.rates = body.rate.split(",").map((rate) => rate.trim());
		delete body.rate;
	}
	return body;
}

function clearErrors() {
	put($("change-error"), "");
	$("change-lower").hidden = true;
	for (const name of fields) {
		put($("error-" + name), "");
		input(name).removeAttribute("aria-invalid");
	}
}

// showError puts an error beside the field that it names, or else above the buttons.
function showError(err) {
	const name = aliases[err.field] || err.field;
	if (fields.includes(name) && !input(name).disabled) {
		put($("error-" + name), err.message);
		input(name).setAttribute("aria-invalid", "true");
		input(name).blur(); // A screen reader reads the error when the field gets the focus.
		input(name).focus();
		return;
	}
	const doubt = err instanceof ApiError ? "" : " The change may have been made.";
	put($("change-error"), reason(err) + doubt);
	$("change-lower").hidden = !err.isQuestion;
}

function describe(o) {
	const end = o.until ? "until " + moment(o.until) : "with no expiry";
	return `${effect(o)}, ${end}${o.by ? ", set by " + visible(o.by) : ""}`;
}

// replaces says what becomes of the block or override that a key has.
function replaces(o, key) {
	if (!isOwn(o, key)) return "";
	if (o.until) return ` This replaces: ${describe(o)}.`;
	return ` It has: ${describe(o)}. That applies again after a change with an end, and is replaced by one without.`;
}

// present says which quota a raise replaces. The node knows a key's plan only from its usage, or from its last denial.
function present(e, hasPlans) {
	const planIsUnknown = hasPlans && e.source === "limit" && !e.in_use;
	const doubt = ", unless its requests name a plan. The new quota replaces any plan, even a higher one.";
	return `The key gets ${e.quota} now${planIsUnknown ? doubt : "."}`;
}

// unblocks says what a raise does to the block of a key. An override exempts its key only from the block of a prefix.
function unblocks({ block }) {
	if (!block) return "";
	if (block.key !== undefined) return " It stays blocked.";
	return ` A raise unblocks it: an override exempts a key from the block of the prefix ${keyText(block.prefix)}.`;
}

// covers says that a change of a key such as 203.0.113.0/24 is for a whole network.
function covers(key) {
	const isNetwork = /^([\d.]{7,}|[\da-f]*:[\da-f:.]+)\/\d+$/i.test(String(key));
	return isNetwork ? " The change applies to each address in this network." : "";
}

// target says which key of an explanation a change is for, and warns if that key is the total of a parent limit.
function target({ key, limit, shared }) {
	const warning = `This is a parent's total. All keys of the limits under ${limit} share it, and get this change.`;
	return { limit, what: `${keyText(key)} in ${limit}`, shared: shared ? warning : "" };
}

// doubled suggests twice the rates of a quota such as "100/min, burst 20". A window rejects any other period.
function doubled(text) {
	const rates = [...text.split("guaranteed")[0].matchAll(/(\d+)(\/[^\s,+]+)/g)];
	return rates.map(([, count, period]) => (2 * count || 1) + period).join(", ");
}

// report shows what a change did, with the node's warnings. It names the key that the node changed, which may be a
// normalized address.
function report(task, { key, override, before, after, replaced, remains, unsaved, warnings = [], suggestions }) {
	if (unsaved) warnings.push(`No node saves its state, so this ${kind(override)} ends when all replicas stop.`);
	const changed = key ?? override?.key;
	const what = changed === undefined || !task.limit ? task.what : `${keyText(changed)} in ${task.limit}`;
	const quotas = after ? ` Before: ${before}. Now: ${after}.` : "";
	const lost = replaced ? ` This replaced: ${describe(replaced)}.` : "";
	const kept = remains ? ` It still has: ${describe(remains)}.` : "";
	const similar = el("ul", "suggestions");
	suggest(similar, suggestions);
	toggle(task.status, "warned", warnings.length);
	task.status.replaceChildren(
		el("p", "", `${task.done} ${what}.${quotas}${lost}${kept}`),
		...warnings.map((text) => el("p", "warning", "Warning: " + sentence(text))),
		similar,
	);
}

// Each action takes an explanation of /v1/explain, and the way back: the element for the result (status), and the one
// that gets the focus if the pressed button is gone (heading).
export class ChangeForm {
	// changed is called after each change.
	constructor(changed) {
		this.changed = changed;
		$("change-cancel").addEventListener("click", () => $("change").close());
		$("change-form").addEventListener("submit", (e) => {
			e.preventDefault();
			this.submit();
		});
		$("change-lower").addEventListener("click", () => {
			$("change-submit").focus(); // The button goes away.
			this.submit(true);
		});
		input("plan").addEventListener("change", () => {
			offer(input("plan").value ? ["plan", "for", "note"] : this.task.fields);
		});
	}

	block(e, back) {
		const whom = e.shared ? "these keys" : "this key";
		this.open(back, {
			verb: "Block",
			button: e.shared && "Block all keys",
			done: "Blocked",
			...target(e),
			about: `All nodes deny every request of ${whom}.` + covers(e.key) + replaces(e.block, e.key),
			fields: ["for", "note"],
			span: "1h",
			run: (confirmed) => this.setOverride(e, { block: true, ...entered() }, confirmed),
		});
	}

	async raise(e, back) {
		const limit = await getLimit(e.limit).catch(() => ({})); // Without the definition, the form has no plans.
		if ($("change").open) return; // The user has begun something else meanwhile.
		const plans = Object.entries(limit.plans || {});
		const choices = plans.map(([name, plan]) => new Option(`${name}: ${quota(plan)}`, name));
		input("plan").replaceChildren(new Option("No plan: enter the quota", ""), ...choices);
		const names = [e.algorithm === "concurrency" ? "max" : "rate", "for", "note"];
		if (limit.burst && !limit.max) names.push("burst");
		if (plans.length) names.push("plan");
		put($("hint-rate"), "such as " + doubled(e.quota));
		this.open(back, {
			verb: "Raise",
			done: "Changed the quota of",
			...target(e),
			about: present(e, plans.length > 0) + unblocks(e) + covers(e.key) + replaces(e.override, e.key),
			fields: names,
			span: limit.calendar ? "window" : "24h",
			run: (confirmed) => this.setOverride(e, entered(), confirmed),
		});
	}

	// setOverride asks before it replaces a longer entry, unblocks a key, or may lower a quota. The user confirms with a
	// button of its own, which a second Enter misses. That confirms one question about one set of values, so the node
	// checks again: another operator may have made a change meanwhile.
	async setOverride(e, values, confirmed) {
		const { task } = this;
		const body = { limit: e.limit, key: e.key, ...values };
		try {
			return await send("PUT", "/v1/overrides", body, { "Jatah-Raise-Only": true });
		} catch (err) {
			if (err.status !== 412) throw err;
			const question = JSON.stringify([body, err.message]);
			if (confirmed && question === task.question) return send("PUT", "/v1/overrides", body);
			task.question = question;
			throw Object.assign(new ApiError(412, err.message + " Nothing was changed."), { isQuestion: true });
		}
	}

	reset(e, back) {
		this.open(back, {
			verb: "Reset",
			done: "Reset",
			...target(e),
			about: "This clears the key's usage. A block or another override stays.",
			run: () => send("DELETE", "/v1/keys?" + query({ limit: e.limit, key: e.key })),
		});
	}

	unblock(e, back) {
		const wording = { verb: "Unblock", done: "Removed the block of", what: `${keyText(e.key)} in ${e.limit}` };
		this.remove({ override: e.block }, back, wording);
	}

	lift(e, back) {
		this.open(back, {
			verb: "Lift",
			done: "Lifted",
			removesButton: true,
			what: `the ban of ${keyText(e.key)} by the rule ${e.banned_by}`,
			about: "All nodes forget the ban. The key keeps its usage, so its limits may still deny it, and ban it again.",
			run: async () => {
				const { missing } = await send("DELETE", "/v1/bans?" + query({ rule: e.banned_by, key: e.key }));
				return { warnings: missing.map((node) => `${node} did not respond, and may keep the ban.`) };
			},
		});
	}

	// remove names the entry by the time at which it was set, so that it never removes a later one.
	remove({ override: o }, back, wording = {}) {
		const prefix = Array.isArray(o.prefix) ? { first: o.prefix } : { prefix: o.prefix };
		const which = o.key === undefined ? prefix : { key: o.key };
		const entry = query({ limit: o.limit, block: Boolean(o.block), at: o.at ?? "", ...which });
		this.open(back, {
			verb: "Remove",
			done: "Removed",
			removesButton: true,
			what: `the ${kind(o)} of ${subject(o)} in ${o.limit}`,
			about: `It says: ${describe(o)}.`,
			run: () => send("DELETE", "/v1/overrides?" + entry),
			...wording,
		});
	}

	open(back, task) {
		this.task = { ...task, ...back };
		$("change-form").reset();
		clearErrors();
		offer(task.fields || []);
		input("for").value = task.span || "";
		const example = task.span === "window" ? "window (until this window ends) or" : "such as 30m or";
		const withoutExpiry = savesNothing ? "to last until all replicas stop" : "for no expiry";
		put($("hint-for"), `${example} 24h; empty ${withoutExpiry}`);
		put(back.status, "");
		put($("change-h"), `${task.verb} ${task.what}`);
		put($("change-shared"), task.shared || "");
		put($("change-about"), task.about + (task.what.includes("\ufffd") ? notUTF8 : ""));
		put($("change-submit"), task.button || task.verb);
		$("change-submit").removeAttribute("aria-disabled");
		$("change").showModal();
		$("change-form").querySelector(":enabled").focus();
	}

	async submit(confirmed = false) {
		const task = this.task;
		if (task.sending) return;
		task.sending = true;
		clearErrors();
		$("change-submit").setAttribute("aria-disabled", "true");
		let response;
		try {
			response = await task.run(confirmed);
		} catch (err) {
			if (task !== this.task) return;
			task.sending = false;
			$("change-submit").removeAttribute("aria-disabled");
			if (!$("change").open) $("change").showModal(); // The user has left, but must learn of the failure.
			showError(err);
			return;
		}
		if (task === this.task) $("change").close();
		report(task, response);
		if (task.removesButton || focusIsLost()) task.heading.focus();
		this.changed();
	}
}
