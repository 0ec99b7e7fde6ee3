// Draws each element of class "chart" from the JSON in its attribute data-chart. See type plot in html_charts.go.
"use strict";

const font = "system-ui, sans-serif";
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;

function colour(name) {
	return getComputedStyle(document.documentElement).getPropertyValue("--" + name).trim();
}

// bars returns a series with a bar from each x to the next. A bar above zero is always high enough to be seen.
// With fullHeight, each such bar fills the chart.
function bars(fill, { stroke, fullHeight } = {}) {
	const paths = (u, series) => {
		const path = new Path2D();
		const bottom = u.bbox.top + u.bbox.height;
		u.data[series].slice(0, -1).forEach((value, i) => {
			if (!value) return;
			const left = Math.round(u.valToPos(u.data[0][i], "x", true));
			const width = Math.max(1, Math.round(u.valToPos(u.data[0][i + 1], "x", true)) - left);
			const top = fullHeight ? u.bbox.top : u.valToPos(value, "y", true);
			const height = Math.max(2 * devicePixelRatio, bottom - top);
			path.rect(left, bottom - height, width, height);
		});
		return { fill: path, stroke: path };
	};
	return { paths, fill: colour(fill), stroke: stroke && colour(stroke), width: 1, points: { show: false } };
}

// drawMarks draws the limits as vertical lines. Each label has its own row, so that labels never overlap.
function drawMarks(u, marks) {
	const { ctx, bbox } = u;
	const px = devicePixelRatio;
	ctx.save();
	ctx.font = `600 ${12 * px}px ${font}`;
	ctx.textBaseline = "top";
	marks.forEach((mark, row) => {
		const x = Math.round(u.valToPos(mark.at, "x", true));
		const y = (4 + 16 * row) * px;
		const toTheLeft = x > bbox.left + bbox.width / 2;
		ctx.fillStyle = ctx.strokeStyle = colour(row === 0 ? "denied" : "text");
		ctx.lineWidth = (row === 0 ? 2 : 1) * px;
		ctx.setLineDash(row === 0 ? [] : [4 * px, 3 * px]);
		ctx.beginPath();
		ctx.moveTo(x, y + 15 * px);
		ctx.lineTo(x, bbox.top + bbox.height);
		ctx.stroke();
		const width = ctx.measureText(mark.label).width;
		const left = Math.max(0, Math.min(toTheLeft ? x - width + 8 * px : x - 8 * px, ctx.canvas.width - width));
		ctx.clearRect(left, y, width, 14 * px);
		ctx.textAlign = "left";
		ctx.fillText(mark.label, left, y);
	});
	ctx.restore();
}

// logTicks returns the ticks of a log axis: 1, 3, 10, 30 and so on, or only powers of ten on a long axis.
function logTicks(u, axis, min, max) {
	const ticks = [];
	for (let v = 1; v <= max; v *= 10) ticks.push(v, 3 * v);
	return ticks.filter((v, i) => v <= max && (max < 3000 || i % 2 === 0));
}

// clock writes the ticks of a time axis in UTC. The first tick of each day also has the date.
function clock(u, ticks, axis, space, step) {
	let last = "";
	return ticks.map((seconds) => {
		const date = new Date(seconds * 1000);
		const day = date.toLocaleDateString("en", { timeZone: "UTC", month: "short", day: "numeric" });
		if (step >= 86400) return day;
		const time = date.toISOString().slice(11, step < 60 ? 19 : 16);
		const text = day === last ? time : time + "\n" + day;
		last = day;
		return text;
	});
}

function options(plot) {
	const marks = plot.marks ?? [];
	const axis = (label, more) => ({
		label, labelFont: "12px " + font, labelSize: 18, font: "11px " + font, stroke: colour("muted"),
		grid: { stroke: colour("grid"), width: 1 }, ticks: { show: false }, size: 40,
		values: (u, ticks) => ticks.map(compact), ...more,
	});
	const top = Math.max(1, ...plot.y[0]);
	const common = {
		legend: { show: false }, cursor: { show: false }, padding: [10 + 16 * marks.length, 24, 0, 0],
		hooks: { draw: [(u) => drawMarks(u, marks)] },
	};
	if (plot.kind === "users") {
		const right = 1.5 * Math.max(10, plot.x.at(-1), ...marks.map((m) => m.at));
		const left = Math.min(0.5, ...marks.map((m) => m.at / 1.5));
		const log = { splits: logTicks, filter: (u, ticks) => ticks };
		return {
			...common, height: 240 + 16 * marks.length,
			scales: {
				x: { time: false, distr: 3, range: () => [left, right] },
				y: { distr: 3, range: () => [0.6, Math.max(10, 1.3 * top)] },
			},
			axes: [axis(plot.xUnit, { ...log, size: 24 }), axis(plot.yUnit, log)],
			series: [{}, bars("allowed-fill", { stroke: "allowed" })],
		};
	}
	const level = {
		paths: uPlot.paths.stepped({ align: 1 }), stroke: colour("allowed"), fill: colour("allowed-fill"),
		width: 1.5, points: { show: false },
	};
	const denials = bars("denied-fill", { fullHeight: true });
	const bottom = plot.kind === "bucket" ? -0.04 * top : 0; // The line of an empty bucket stays in sight.
	const whole = (u, ticks) => ticks.map((v) => (Number.isInteger(v) ? compact(v) : ""));
	return {
		...common, height: plot.kind === "bucket" ? 180 : 240,
		tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1000), "UTC"),
		scales: { x: { range: () => [plot.x[0], plot.x.at(-1)] }, y: { range: [bottom, 1.05 * top] } },
		axes: [
			axis(plot.xUnit, { values: clock, space: spaceOfTicks, size: 36 }),
			axis(plot.yUnit, { values: whole, space: 24 }),
		],
		series: plot.kind === "bucket" ? [{}, level, denials] : [{}, bars("allowed-fill"), bars("denied")],
	};
}

// spaceOfTicks keeps the ticks of a time axis at least 64 pixels and one second apart.
function spaceOfTicks(u, axis, min, max, width) {
	return Math.max(64, width / (max - min) - 1);
}

const charts = new Map(); // by element

function draw(box) {
	const plot = JSON.parse(box.dataset.chart);
	// The last value is repeated at the last edge, where its step ends.
	const data = [plot.x, ...plot.y.map((values) => [...values, values.at(-1)])];
	charts.get(box)?.destroy();
	charts.set(box, new uPlot({ ...options(plot), width: box.clientWidth }, data, box));
}

function drawAll() {
	document.querySelectorAll(".chart").forEach(draw);
}

drawAll();
// A canvas does not follow the style sheet, so a change of width or colours needs a new drawing.
addEventListener("resize", () => charts.forEach((u, box) => u.width !== box.clientWidth && draw(box)));
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawAll);
matchMedia("print").addEventListener("change", drawAll);
