// Charts over time, and the numbers on them.

const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

export function number(n) {
	return n.toLocaleString("en", n < 100 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 });
}

// unitFor returns the name and the seconds of the unit that suits a time.
function unitFor(seconds) {
	if (seconds >= 7200) return ["h", 3600];
	if (seconds > 120) return ["min", 60];
	return seconds > 0 && seconds < 1 ? ["ms", 0.001] : ["s", 1];
}

// duration writes a time in the unit that suits scale.
export function duration(seconds, scale = seconds) {
	const [name, size] = unitFor(scale);
	return number(seconds / size) + " " + name;
}

// The kinds of series. Each is a function, because the colours depend on the theme.
const stepped = uPlot.paths.stepped({ align: 1 });
const bars = uPlot.paths.bars({ align: 1, size: [1, Infinity], gap: 0 });
export const series = {
	level: () => ({ stroke: colour("--allowed"), fill: colour("--allowed-fill"), width: 2 }),
	speed: () => ({ ...series.level(), paths: stepped }),
	allowed: () => ({ fill: colour("--allowed"), width: 0, paths: bars }),
	denied: () => ({ fill: colour("--denied") + "8c", width: 0, paths: bars }),
	average: () => ({ stroke: colour("--text"), width: 2 }),
	threshold: () => ({ stroke: colour("--denied"), width: 2, dash: [6, 4] }),
};

// A Plot fills its box with a chart, and follows the box's width and the theme. Its time axis has so many parts.
export class Plot {
	constructor(box, kinds, { small = false, playhead = false, parts = 6 } = {}) {
		Object.assign(this, { box, kinds, small, playhead, parts });
		new ResizeObserver(() => this.plot?.setSize(this.size())).observe(box);
		addEventListener("themechange", () => this.plot && this.make());
	}

	size() {
		return { width: this.box.clientWidth, height: this.box.clientHeight };
	}

	// show draws columns whose values are evenly spaced from 0 to length seconds. top is the largest value to fit, and
	// edge is the distance between dashed lines, if any.
	show(columns, length, top, edge = 0) {
		Object.assign(this, { length, top, edge });
		this.data = [columns[0].map((_, i) => (i * length) / (columns[0].length - 1)), ...columns];
		if (this.plot) this.plot.setData(this.data);
		else this.make();
	}

	make() {
		this.plot?.destroy();
		const grid = { stroke: colour("--grid"), width: 1 };
		const axis = { stroke: colour("--muted"), font: "11px system-ui, sans-serif", grid, ticks: { show: false } };
		const times = (u) => {
			const parts = u.width < 420 ? this.parts / 2 : this.parts;
			return Array.from({ length: parts + 1 }, (_, i) => (i * this.length) / parts);
		};
		const options = {
			...this.size(),
			legend: { show: false },
			cursor: { show: false },
			padding: this.small ? [2, 0, 1, 0] : [8, 22, 0, 0],
			scales: { x: { time: false, range: () => [0, this.length] }, y: { range: () => [0, this.top * 1.04] } },
			axes: [
				{
					...axis,
					show: !this.small,
					size: 22,
					splits: times,
					values: (u, ts) => ts.map((t) => duration(t, this.length)),
				},
				{ ...axis, show: !this.small, size: 44, space: 24, values: (u, vs) => vs.map(number) },
			],
			series: [{}, ...this.kinds.map((kind) => ({ ...kind(), points: { show: false } }))],
			hooks: { draw: [(u) => this.drawEdges(u)] },
		};
		this.plot = new uPlot(options, this.data, this.box);
		if (this.playhead) this.plot.over.appendChild(document.createElement("div")).className = "playhead";
	}

	drawEdges(u) {
		if (this.edge < this.length / 30) return; // so many lines would hide the bars
		const { ctx, bbox } = u;
		ctx.save();
		ctx.strokeStyle = colour("--text");
		ctx.lineWidth = devicePixelRatio;
		ctx.setLineDash([3 * devicePixelRatio, 3 * devicePixelRatio]);
		ctx.beginPath();
		for (let t = this.edge; t < this.length; t += this.edge) {
			ctx.moveTo(u.valToPos(t, "x", true), bbox.top);
			ctx.lineTo(u.valToPos(t, "x", true), bbox.top + bbox.height);
		}
		ctx.stroke();
		ctx.restore();
	}
}
