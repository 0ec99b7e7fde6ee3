// This script runs before anything is drawn, so that the page does not flash in the other colours.
"use strict";
try {
	const theme = localStorage.getItem("jatah-theme");
	if (theme === "dark" || theme === "light") document.documentElement.dataset.theme = theme;
} catch {
	/* Without storage, the system's theme applies. */
}

// The button #theme switches the theme. A canvas does not follow the style sheet, so charts listen for "themechange".
addEventListener("DOMContentLoaded", () => {
	const root = document.documentElement;
	const button = document.getElementById("theme");
	const current = () => root.dataset.theme || "auto";
	const announce = () => dispatchEvent(new Event("themechange"));
	button.textContent = "Theme: " + current();
	button.addEventListener("click", () => {
		const next = { auto: "dark", dark: "light", light: "auto" }[current()];
		if (next === "auto") delete root.dataset.theme;
		else root.dataset.theme = next;
		button.textContent = "Theme: " + next;
		try {
			localStorage.setItem("jatah-theme", next);
		} catch {
			/* The theme then lasts until the page is closed. */
		}
		announce();
	});
	matchMedia("(prefers-color-scheme: dark)").addEventListener("change", announce);
});
