// Shows the server's results. Nothing on this page decides a request.
import { Lab } from "/settings.js";
import { Plot, series, duration, number } from "/plot.js";
import { load } from "/player.js";

const $ = (id) => document.getElementById(id);

// put changes text only where it differs, so that a screen reader announces only what is new.
function put(element, text) {
	if (element.textContent !== text) element.textContent = text;
}

function figure(id, value, why) {
	put($(id), value);
	put($(id + "-why"), why);
}

function add(parent, tag, className = "") {
	return Object.assign(parent.appendChild(document.createElement(tag)), { className });
}

// The denied requests stand on the allowed ones, so their sum is drawn first. The last value ends the last bar.
const stack = [series.denied, series.allowed];
const sums = (trace) => trace.allowed_bars.map((n, i) => n + trace.denied_bars[i]);
const stacked = (trace) => [sums(trace), trace.allowed_bars].map((column) => [...column, 0]);
const totals = (trace) => `${number(trace.allowed)} allowed, ${number(trace.denied)}\u00a0denied`;

const levelChart = new Plot($("level-chart"), [series.level], { playhead: true });
const requestChart = new Plot($("request-chart"), stack, { playhead: true });
const queueChart = new Plot($("queue-chart"), [series.speed, series.threshold, series.average], { parts: 8 });
const cards = new Map();
for (const item of document.querySelectorAll("[data-algorithm]")) {
	const plot = new Plot(add(item, "div", "plot"), stack, { small: true });
	plot.box.setAttribute("aria-hidden", "true"); // the totals say the same
	cards.set(item.dataset.algorithm, { item, plot, totals: add(item, "p", "totals"), limit: add(item, "code") });
}

function showFigures({ figures: f, burst, rate, demand }) {
	if (f.lasts > 0) {
		figure("lasts", duration(f.lasts), `of sending ${demand} without a pause`);
		figure("serves", number(f.serves), `requests: ${burst} saved, ${number(f.serves - burst)} refilled`);
	} else {
		figure("lasts", "for ever", `${demand} does not empty the bucket`);
		figure("serves", "all", "requests at this speed");
	}
	figure("recovery", duration(f.recovery), `from empty to full, at ${rate}`);
	if (f.wait > 0) figure("retry", f.retry_after + " s", `the first denial's wait of ${duration(f.wait)}, rounded up`);
	else if (f.lasts > 0) figure("retry", "not yet", "the client pauses or the timeline ends before the burst does");
	else figure("retry", "none", "no request is denied");
}

function showAlgorithms(result, chosen) {
	const top = Math.max(1, ...result.traces.flatMap(sums));
	for (const trace of result.traces) {
		const card = cards.get(trace.algorithm);
		const hasEdges = ["fixed_window", "sliding_window"].includes(trace.algorithm);
		card.plot.show(stacked(trace), result.length, top, hasEdges ? result.window : 0);
		const lines = [totals(trace), `up to ${number(trace.peak)} in ${duration(result.window)}`];
		if (trace.delay > 0) lines.push(`waits up to ${duration(trace.delay)}`);
		put(card.totals, lines.join("\n"));
		put(card.limit, trace.limit.replace(/,algorithm=\w+/, "").replaceAll(",", ", "));
		card.item.classList.toggle("chosen", trace.algorithm === chosen);
	}
}

new Lab("limit", (result, settings) => {
	const trace = result.traces.find((t) => t.algorithm === "token_bucket");
	showFigures(result);
	levelChart.show([result.frames.map((f) => f.level)], result.length, result.burst);
	// The bars are in the unit of the sliders, so that the demand and the rate can be read off them.
	const [unit, seconds] = { s: ["second", 1], min: ["minute", 60], h: ["hour", 3600] }[settings.per];
	const barsPerUnit = (seconds * trace.allowed_bars.length) / result.length;
	const rates = stacked(trace).map((column) => column.map((n) => n * barsPerUnit));
	requestChart.show(rates, result.length, Math.max(1, ...rates[0]));
	requestChart.box.setAttribute("aria-label", "Requests over time: " + totals(trace));
	put($("bar-unit"), "Requests per " + unit);
	load(result);
	showAlgorithms(result, settings.algorithm);
	for (const [id, text] of Object.entries(result.snippets)) put($(id), text);
});

// The page size is also shown if it is bad, or the visitor could not correct it.
function offerPageSize() {
	const wanted = document.querySelector("[value=pages]:checked, #page[aria-invalid=true], #page:focus");
	$("page-setting").hidden = !wanted;
}
new MutationObserver(offerPageSize).observe($("page"), { attributeFilter: ["aria-invalid"] });

new Lab("mikrotik", (result, settings) => {
	const { speed, average, slice } = result;
	figure("queue-lasts", duration(result.lasts), "threshold × time ÷ burst-limit, in whole slices");
	figure("queue-serves", number(result.megabytes) + " MB", `at ${settings["burst-limit"]}, in the first burst`);
	figure("queue-slice", duration(slice), "one slice: burst-time ÷ 16");
	const columns = [[...speed, speed.at(-1)], average.map(() => result.threshold), average];
	queueChart.show(columns, speed.length * slice, Math.max(...speed));
	// A line must not break at the hyphen of a setting.
	$("queue-command").replaceChildren();
	for (const word of result.command.split(/( )/)) {
		if (word === " ") $("queue-command").append(word);
		else add($("queue-command"), "span").textContent = word;
	}
});

for (const button of document.querySelectorAll("[data-copy]")) {
	button.addEventListener("click", async () => {
		const code = $(button.dataset.copy);
		try {
			await navigator.clipboard.writeText(code.textContent);
			button.textContent = "Copied";
		} catch {
			getSelection().selectAllChildren(code); // Without HTTPS, only localhost may use the clipboard.
			button.textContent = "Press Ctrl-C";
		}
		$("copied").textContent = button.textContent;
		setTimeout(() => {
			button.textContent = "Copy";
			$("copied").textContent = "";
		}, 2000);
	});
}
