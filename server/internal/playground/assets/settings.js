// Connects the controls, the address of the page and the server.

const steps = [10, 12, 15, 20, 25, 30, 40, 50, 60, 80];
const round = [1, 2, 3, 4, 5, 6, 7, 8, 9, ...[1, 10, 100].flatMap((scale) => steps.map((n) => n * scale))];
const upTo = (most) => round.filter((n) => n <= most);

// stopsOf lists the values of a slider. They grow geometrically, so that 5 is as easy to hit as 500.
function stopsOf(kind) {
	if (kind === "speed") return ["128k", "256k", "512k", "768k", ...upTo(1000).map((n) => n + "M")];
	if (kind === "time") return [1, 2, 4, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256].map((n) => n + "s");
	return upTo(Number(kind)).map(String);
}

const magnitude = (text) => parseFloat(text) * (text.endsWith("M") ? 1000 : 1);

// values holds each setting as text. It is kept apart from the controls, because a radio button cannot hold a bad value
// from the address, and the server has to see that value to explain what is wrong.
const values = new Map();
for (const control of document.querySelectorAll("main [name]")) {
	if (control.type !== "radio" || control.defaultChecked) {
		values.set(control.name, control.getAttribute("value") ?? control.options[0].value);
	}
}
for (const [name, value] of new URLSearchParams(location.search)) {
	if (values.has(name)) {
		values.set(name, value);
	} else {
		const notice = document.getElementById("unknown");
		const known = [...values.keys()].join(", ");
		notice.textContent = `The address has an unknown setting, "${name}", which is ignored. The settings are ${known}.`;
		notice.hidden = false;
	}
}

let addressTimer;

// saveAddress waits for a slider to rest, because browsers limit how often the address may change.
function saveAddress() {
	clearTimeout(addressTimer);
	addressTimer = setTimeout(() => history.replaceState(null, "", "?" + new URLSearchParams([...values])), 200);
}

// A Lab is a group of controls with their results. It calls draw with each result and the settings that gave it.
export class Lab {
	constructor(name, draw) {
		this.root = document.getElementById(name);
		this.controls = [...this.root.querySelectorAll("[name]")];
		this.draw = draw;
		for (const control of this.controls) {
			if (control.type === "radio") control.checked = control.value === values.get(control.name);
			else control.value = values.get(control.name);
			control.addEventListener("input", () => this.change(control));
		}
		for (const slider of this.root.querySelectorAll("[data-stops]")) this.connect(slider);
		this.refresh();
	}

	// connect keeps a slider and the field before it in step.
	connect(slider) {
		const field = slider.previousElementSibling;
		const stops = stopsOf(slider.dataset.stops);
		const follow = () => {
			slider.value = stops.findLastIndex((stop) => magnitude(stop) <= magnitude(field.value));
			slider.setAttribute("aria-valuetext", field.value);
		};
		slider.max = stops.length - 1;
		follow();
		field.addEventListener("input", follow);
		slider.addEventListener("input", () => {
			field.value = stops[slider.value];
			follow();
			this.change(field);
		});
	}

	change(control) {
		values.set(control.name, control.value.trim());
		saveAddress();
		this.refresh();
	}

	query() {
		return new URLSearchParams([...values].filter(([name]) => this.controls.some((c) => c.name === name)));
	}

	// refresh has one request in flight at a time, and repeats until it has shown the current settings. So an old
	// response never overwrites a newer one, and a fast slider does not pile up work.
	async refresh() {
		if (this.busy) return;
		this.busy = true;
		try {
			let query;
			do {
				query = this.query();
				const { result, problem } = await this.ask(query);
				this.report(problem);
				if (result) this.draw(result, Object.fromEntries(query));
			} while (String(query) !== String(this.query()));
		} finally {
			this.busy = false;
		}
	}

	async ask(query) {
		try {
			const response = await fetch(`/run/${this.root.id}?${query}`);
			const body = await response.json();
			return response.ok ? { result: body } : { problem: body };
		} catch {
			return { problem: { message: "The server does not respond. Start jatah playground again, and reload." } };
		}
	}

	report(problem) {
		const alert = this.root.querySelector("[role=alert]");
		alert.hidden = !problem;
		alert.textContent = problem?.message ?? "";
		this.root.classList.toggle("outdated", Boolean(problem));
		for (const button of this.root.querySelectorAll("[data-copy]")) button.disabled = Boolean(problem);
		for (const c of this.controls) c.setAttribute("aria-invalid", c.name === problem?.setting);
	}
}
