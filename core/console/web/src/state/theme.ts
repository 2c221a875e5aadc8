import { signal } from "@preact/signals";

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (systemIsDark.matches ? "dark" : "light");
const chosenTheme = () => localStorage.getItem("theme") ?? systemTheme();

/** "light" or "dark". */
export const theme = signal(chosenTheme());

theme.subscribe((name) => document.documentElement.setAttribute("data-theme", name));
systemIsDark.addEventListener("change", () => {
  theme.value = chosenTheme();
});

/** After a switch back to the system's theme, the page follows the system again. */
export function switchTheme(): void {
  theme.value = theme.value === "dark" ? "light" : "dark";
  if (theme.value === systemTheme()) localStorage.removeItem("theme");
  else localStorage.setItem("theme", theme.value);
}
