// Login, renewal, logout, theme and keyboard.
"use strict";

// The page that led to the login may be the previous user's, and closed to this one.
async function firstPage() {
  const next = URL.parse(new URLSearchParams(location.search).get("next") ?? "/", location.origin);
  if (next?.origin !== location.origin || next.pathname === "/") return "/";
  const response = await fetch(next, { signal: AbortSignal.timeout(10_000) }).catch(() => null);
  return response?.status === 403 ? "/" : next;
}

function askForCode({ secret, box, path }) {
  $("#enrollment").hidden = !secret;
  $("#enrollment input").value = $("#enrollment code").textContent = secret;
  if (secret) {
    $("#enrollment svg").setAttribute("viewBox", box);
    $("#enrollment path").setAttribute("d", path);
  }
  $("#code").hidden = false;
  $("#code input").value = "";
  $("#code input").focus();
}

async function logIn(body) {
  const button = $("#login button");
  button.disabled = true;
  try {
    await api("POST", "/session", body);
    location.replace(await firstPage());
  } catch (error) {
    const totp = error.cause?.totp;
    $("#login .preview").replaceChildren(totp ? notice("plain", error.cause.cure) : notice("bad", error.message));
    if (totp) askForCode(totp);
    button.disabled = false;
  }
}

function followLink() {
  const code = location.hash.slice(1);
  if (!code || !$("#login")) return;
  history.replaceState(null, "", location.pathname + location.search);
  logIn({ code });
}

followLink();
addEventListener("hashchange", followLink);

on("submit", "#login", (form, event) => {
  event.preventDefault();
  logIn(Object.fromEntries(new FormData(form)));
});

// Only the user's own activity renews a session, not the live updates of a forgotten tab.
const RENEW_MS = 120_000;
const SHORT_MS = 45 * 60_000;
const left = document.body.dataset.seconds * 1000;
let renewAt = left ? Date.now() + left - SHORT_MS : Infinity;

function keepSession() {
  if (Date.now() < renewAt) return;
  renewAt = Date.now() + RENEW_MS;
  api("PUT", "/session", {}).catch(() => null);
}

on("click", "body", (_, { target }) => target.closest("#logout, [data-switch]") || keepSession());
for (const type of ["keydown", "wheel"]) addEventListener(type, keepSession, { passive: true });
setInterval(() => document.activeElement?.matches("iframe") && document.hasFocus() && keepSession(), RENEW_MS);
keepSession();

on("click", "[data-switch]", (button) => api("PUT", "/session", { project: button.dataset.switch }).then(
  () => location.assign("/"),
  (error) => alert(error.message),
));

on("click", "#logout", () => api("DELETE", "/session").finally(() => location.assign("/")));

on("click", "#theme", () => {
  const root = document.documentElement.dataset;
  const dark = root.theme ? root.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = root.theme = dark ? "light" : "dark";
  dispatchEvent(new Event("resize"));
});

on("keydown", "body", (_, event) => {
  if (event.key !== "/" || event.target.closest("input, textarea, select, dialog")) return;
  event.preventDefault();
  if ($("[type=search]")) $("[type=search]").focus();
  else location.assign("/vms");
});
