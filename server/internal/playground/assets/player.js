// The animated bucket. It plays the frames that the server has computed.
import { duration, number } from "/plot.js";

const $ = (id) => document.getElementById(id);
const loopMs = 15000; // whatever the length of the timeline
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

let result;
let position = 0; // in frames
let request = 0; // of the next animation frame; 0: paused

// load replaces the frames. Without motion, the first picture shows the bucket halfway to its lowest level.
export function load(next) {
	const first = !result;
	result = next;
	$("time").max = result.frames.length - 1;
	$("refill-text").textContent = "+" + result.rate;
	if (first && reducedMotion.matches) {
		const levels = result.frames.map((f) => f.level);
		const halfway = (result.burst + Math.min(...levels)) / 2;
		position = levels.findIndex((level) => level <= halfway);
	}
	if (first) play(!reducedMotion.matches);
	show();
}

function play(on) {
	cancelAnimationFrame(request);
	request = 0;
	$("play").textContent = on ? "Pause" : "Play";
	$("bucket").classList.toggle("playing", on);
	let before;
	const tick = (now) => {
		position = (position + ((now - (before ?? now)) / loopMs) * result.frames.length) % result.frames.length;
		before = now;
		show();
		request = requestAnimationFrame(tick);
	};
	if (on) request = requestAnimationFrame(tick);
}

function show() {
	const { frames, burst, length } = result;
	const i = Math.floor(position);
	const frame = frames[i];
	const played = i / (frames.length - 1);
	$("time").value = i;
	$("clock").textContent = duration(played * length, length);
	$("time").setAttribute("aria-valuetext", `${$("clock").textContent}: ${Math.floor(frame.level)} tokens`);
	$("bucket").style.setProperty("--played", played * 100 + "%");
	$("water").setAttribute("y", 202 - (140 * frame.level) / burst);
	$("level").textContent = number(Math.floor(frame.level));
	$("allowed-text").textContent = number(frame.allowed) + " allowed";
	$("denied-text").textContent = number(frame.denied) + " denied";

	// The dots stand for the requests of the last few frames.
	const earlier = frames[Math.max(0, i - 8)];
	const allowed = frame.allowed - earlier.allowed;
	const denied = frame.denied - earlier.denied;
	$("refill").classList.toggle("on", frame.level < burst);
	$("refill").setAttribute("d", `M120 42V${Math.min(104, 202 - (140 * frame.level) / burst)}`);
	$("flow-in").classList.toggle("on", allowed + denied > 0);
	$("flow-allowed").classList.toggle("on", allowed > 0);
	$("flow-allowed").classList.toggle("thin", denied > allowed);
	$("flow-denied").classList.toggle("on", denied > 0);
}

$("play").addEventListener("click", () => result && play(request === 0));
$("time").addEventListener("focus", () => play(false)); // A screen reader would announce every frame.
$("time").addEventListener("input", () => {
	play(false);
	position = Number($("time").value);
	if (result) show();
});
reducedMotion.addEventListener("change", () => reducedMotion.matches && play(false));
