// Redeems a login link, and keeps the page current.
"use strict";

const REFRESH_MS = 5000;

async function logIn() {
  const code = location.hash.slice(1);
  if (!code) return;
  history.replaceState(null, "", "/");
  if ((await fetch("/login", { method: "POST", headers: { "X-Code": code } })).ok) location.reload();
}

async function refresh() {
  const main = document.querySelector("main");
  if (!main || document.hidden) return;
  const response = await fetch(location.href, { signal: AbortSignal.timeout(REFRESH_MS) }).catch(() => null);
  if (response?.status === 401) return location.reload();
  document.querySelector("#offline").hidden = Boolean(response?.ok);
  if (!response?.ok) return;
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main");
  const scrolled = main.querySelector("#sites").scrollLeft;
  if (fresh.isEqualNode(main)) return;
  main.replaceWith(fresh);
  fresh.querySelector("#sites").scrollLeft = scrolled;
}

logIn();
addEventListener("hashchange", logIn);
setInterval(refresh, REFRESH_MS);
