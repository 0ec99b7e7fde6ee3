// Requests to the node. The stream is read with fetch, because EventSource cannot send a token.
import { visible } from "/dashboard/format.js";

const tokenKey = "jatah-token";

function stored() {
	try {
		return sessionStorage.getItem(tokenKey) || "";
	} catch {
		return "";
	}
}
let token = stored();

export function hasToken() {
	return token !== "";
}

export function setToken(t) {
	token = t;
	try {
		if (t) sessionStorage.setItem(tokenKey, t);
		else sessionStorage.removeItem(tokenKey);
	} catch {
		/* The page then asks again after a reload. */
	}
}

export class ApiError extends Error {
	// field names the part of the request that is wrong, if the node says so.
	constructor(status, detail, field) {
		super(detail);
		this.status = status;
		this.field = field;
	}
}

async function call(path, request) {
	// fetch rejects such a header with the same error as a node that is down.
	const stray = token.match(/[^ -~]/u);
	if (stray) throw new ApiError(401, `It contains ${visible(stray[0])}, which no token has. Copy it again.`);
	const headers = { ...request.headers };
	if (token) headers.Authorization = "Bearer " + token;
	if (request.body) headers["Content-Type"] = "application/json";
	const r = await fetch(path, { ...request, headers, cache: "no-store", credentials: "same-origin" });
	if (r.ok) return r;
	const problem = await r.json().catch(() => ({})); // The error of a proxy is not JSON.
	throw new ApiError(r.status, problem.detail || r.status + " " + r.statusText, problem.field);
}

// get gives up after 15 seconds, or the requests to a hung node would take all of the browser's connections.
export async function get(path, signal) {
	const signals = [AbortSignal.timeout(15000), signal].filter(Boolean);
	return (await call(path, { signal: AbortSignal.any(signals) })).json();
}

// send makes a change, and returns the node's response. It gives up after 30 seconds, because the form waits for it.
export async function send(method, path, body, headers) {
	const r = await call(path, { method, headers, body: JSON.stringify(body), signal: AbortSignal.timeout(30000) });
	return r.status === 204 ? {} : r.json();
}

// query makes a query string. An array repeats its parameter, and an empty string leaves it out.
export function query(parameters) {
	const given = Object.entries(parameters).filter(([, value]) => value !== "");
	return new URLSearchParams(given.flatMap(([name, value]) => [value].flat().map((one) => [name, one])));
}

// reason says why a request failed.
export const reason = (err) => (err instanceof ApiError ? err.message : "The node does not respond.");

// getLimit returns the definition of a limit.
export const getLimit = (name) => get("/v1/limits/" + encodeURIComponent(name));

// follow reads one stream until it ends; on is called with the name and the data of each event.
async function follow(path, signal, on) {
	const reader = (await call(path, { signal })).body.pipeThrough(new TextDecoderStream()).getReader();
	let rest = "";
	for (;;) {
		const { value, done } = await reader.read();
		if (done) return;
		const parts = (rest + value).split("\n\n");
		rest = parts.pop();
		for (const part of parts) {
			let name = "message";
			const data = [];
			for (const line of part.split("\n")) {
				if (line.startsWith("event: ")) name = line.slice(7);
				else if (line.startsWith("data: ")) data.push(line.slice(6));
			}
			on(name, data.length ? JSON.parse(data.join("\n")) : null); // A heartbeat has no data.
		}
	}
}

// maxSilence is somewhat longer than the time between two heartbeats, in milliseconds.
const maxSilence = 7000;

// Stream is opened again when it breaks or falls silent, with backoff.
export class Stream {
	// state is called with "wait", "live", "lost" or "token", and why.
	constructor(on, state) {
		this.on = on;
		this.state = state;
		this.abort = null;
	}

	open(path) {
		this.close();
		const abort = new AbortController();
		this.abort = abort;
		this.run(path, abort.signal);
	}

	close() {
		if (this.abort) this.abort.abort();
		this.abort = null;
	}

	async run(path, signal) {
		let pause = 500;
		this.state("wait", "");
		while (!signal.aborted) {
			let why = "the connection ended";
			const silence = new AbortController();
			const watch = () => setTimeout(() => silence.abort(), maxSilence);
			let watchdog = watch();
			try {
				await follow(path, AbortSignal.any([signal, silence.signal]), (name, data) => {
					if (signal.aborted) return;
					clearTimeout(watchdog);
					watchdog = watch();
					pause = 500;
					this.on(name, data);
				});
			} catch (err) {
				if (signal.aborted) return;
				if (err instanceof ApiError && (err.status === 401 || err.status === 403)) {
					this.state("token", err.message);
					return;
				}
				if (err instanceof ApiError) why = err.message;
				else why = "the node does not respond";
			} finally {
				clearTimeout(watchdog);
			}
			if (signal.aborted) return;
			this.state("lost", why);
			await new Promise((done) => setTimeout(done, pause));
			pause = Math.min(2 * pause, 10000);
		}
	}
}
