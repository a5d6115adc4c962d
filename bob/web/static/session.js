// Login, logout, theme and keyboard.
"use strict";

// The page that led to the login may be the previous user's, and closed to this one.
async function firstPage() {
  const next = URL.parse(new URLSearchParams(location.search).get("next") ?? "/", location.origin);
  if (next?.origin !== location.origin || next.pathname === "/") return "/";
  const response = await fetch(next, { signal: AbortSignal.timeout(10_000) }).catch(() => null);
  return response?.status === 403 ? "/" : next;
}

async function logIn(body) {
  const button = $("#login button");
  button.disabled = true;
  try {
    await api("POST", "/session", body);
    location.replace(await firstPage());
  } catch (error) {
    $("#login .preview").replaceChildren(notice("bad", error.message));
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
