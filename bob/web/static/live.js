// Keeps the page current, and moves to another server when this one is gone.
"use strict";

const SILENT_MS = 4000;
const HOLD_MS = 4000; // the server holds a poll this long while nothing changes
const live = {
  versions: new WeakMap(), handover: document.body.dataset.handover, heard: Date.now(), asked: 0, moving: false,
};

on("htmx:before:request", "[data-live]", (target, event) => {
  if (event.target !== target) return;
  if (document.hidden) return event.preventDefault();
  const { request } = event.detail.ctx;
  request.headers["X-Version"] = live.versions.get(target) ?? "";
  request.headers["X-Wait"] = "true";
  request.action = target.dataset.live || location.pathname + location.search;
  live.asked ||= Date.now();
});

on("htmx:after:request", "[data-live]", (target, { detail: { ctx } }) => {
  if (ctx.sourceElement !== target) return;
  const { status, headers } = ctx.response;
  if (status >= 400) ctx.swap = "none";
  if (!headers.has("X-Version")) return;
  live.versions.set(target, headers.get("X-Version"));
  Object.assign(live, { handover: headers.get("X-Handover"), heard: Date.now(), asked: 0 });
  $("#offline").hidden = true;
  $("#server")?.replaceChildren(headers.get("X-Server"));
});

on("input", "form[data-filter]", (form) => {
  const query = new URLSearchParams([...new FormData(form)].filter(([, value]) => value));
  for (const [name, value] of new URLSearchParams(location.search)) {
    if (["sort", "descending"].includes(name)) query.set(name, value);
  }
  history.replaceState(null, "", `?${query}`);
  htmx.trigger("main", "htmx:abort");
  htmx.trigger("main", "refresh");
});

async function responds(origin, patience) {
  await fetch(`${origin}/login`, { mode: "no-cors", signal: AbortSignal.timeout(patience) });
  return origin;
}

// At the VIP the page only waits: the VIP itself fails over.
async function watch() {
  if (!live.asked || Date.now() - live.asked < HOLD_MS + SILENT_MS || document.hidden) return;
  const links = [...document.querySelectorAll("#offline a")];
  const next = new URLSearchParams({ next: location.pathname + location.search });
  for (const link of links) {
    link.href = `${link.origin}/login?${next}#${live.handover}`;
    link.hidden = link.origin === location.origin;
  }
  $("#offline time").textContent = new Date(live.heard).toLocaleTimeString([], { timeZoneName: "short" });
  $("#offline").hidden = false;
  if (live.moving || !live.handover || !links.some((link) => link.hidden)) return;
  live.moving = true;
  const others = links.filter((link) => !link.hidden);
  const [slow, origin] = await Promise.all([
    responds(location.origin, SILENT_MS).catch(() => null),
    Promise.any(others.map((link) => responds(link.origin, 3 * SILENT_MS))).catch(() => null),
  ]);
  if (origin && !slow && live.asked) location.replace(others.find((link) => link.origin === origin).href);
  else live.moving = false;
}

setInterval(watch, 1000);
