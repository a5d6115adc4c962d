// The dialog of an action: a dry run shows its command and its checks, then its task is followed.
"use strict";

const PREVIEW_RETRY_MS = 3000;
const dialog = $("dialog");
let previews = 0;
let typing;

function send(form, dryRun) {
  const data = new FormData(form);
  const query = new URLSearchParams(data.getAll("accept").map((name) => ["accept", name]));
  query.set("dry_run", dryRun);
  query.set("reason", $("#reason input")?.value ?? "");
  data.delete("accept");
  const body = Object.fromEntries([...data].filter(([, value]) => value));
  return api("POST", `/actions/${form.dataset.action}?${query}`, body);
}

const titled = (title, text) => element("div", {}, element("small", {}, title), element("pre", {}, text));

function showSecrets({ title, secrets }) {
  const file = (name, text) => element("p", {}, element(
    "a", { className: "button", download: name, href: URL.createObjectURL(new Blob([text])) }, `Download ${name}`,
  ));
  const parts = Object.entries(secrets).map(([name, text]) => (name.includes(".") ? file : titled)(name, text));
  const view = element("div", { className: "stack" }, element("h1", {}, title), notice("warn", "This is shown only now."), ...parts);
  view.dataset.state = "done";
  $("#dialog").replaceChildren(view);
  if (!dialog.open) dialog.showModal();
}

function showPlan(form, plan) {
  const accepted = new FormData(form).getAll("accept");
  const box = (value) => element("input", {
    type: "checkbox", name: "accept", value, required: true, checked: accepted.includes(value),
  });
  const steps = plan.steps.map((title) => element("li", {}, title));
  $("h1", form).textContent = plan.title;
  $(".preview", form).replaceChildren(
    ...(plan.done ? [notice("plain", `${plan.done}; nothing to do.`)] : []),
    ...(steps.length > 1 ? [element("ol", {}, ...steps)] : []),
    ...plan.warnings.map((text) => notice("warn", text)),
    ...plan.checks.map(({ name, reason, cure }) => notice(
      "bad", `${reason}. ${cure}`, element("label", { className: "row" }, box(name), `Accept ${name}`),
    )),
    ...(plan.approvers.length ? [notice("busy", `This needs approval by: ${plan.approvers.join(", then ")}.`)] : []),
    ...(plan.command ? [titled("Equivalent command", plan.command)] : []),
  );
  if ($("#reason")) $("#reason").hidden = !plan.approvers.length;
  form.dataset.shown = "yes";
}

function showError(form, error, tone) {
  $(".preview", form).replaceChildren(notice(tone, error.message));
}

async function preview(form) {
  const mine = ++previews;
  if ($(".fields :invalid", form) || form.elements.upload?.value === "") return;
  try {
    const plan = await send(form, true);
    if (mine === previews) showPlan(form, plan);
  } catch (error) {
    if (mine !== previews) return;
    showError(form, error, "plain");
    if (error instanceof TemporaryError) {
      setTimeout(() => mine === previews && form.isConnected && preview(form), PREVIEW_RETRY_MS);
    }
  }
}

function follow(task) {
  const view = $("#task-view").content.firstElementChild.cloneNode();
  view.dataset.live = `/tasks/${task}`;
  $("#dialog").replaceChildren(view);
  htmx.process(view);
  $("dialog > footer button").focus();
}

on("click", "[data-form]", async (button) => {
  const loading = element("p", {}, "Loading…");
  $("#dialog").replaceChildren(loading);
  dialog.showModal();
  // The placeholder is the target, so that a late response cannot land in another dialog.
  await htmx.ajax("GET", button.dataset.form, { source: loading, target: loading, swap: "outerHTML" });
  if (loading.isConnected) return loading.replaceWith(notice("bad", "The server did not respond."));
  const form = $("form", dialog);
  if (!form) return;
  if (form.elements.key) form.elements.key.value = localStorage[document.body.dataset.key] ?? "";
  $(".fields :is(input:not([type=hidden]), select, textarea), button", form).focus();
  preview(form);
});

on("input", "dialog .fields", (fields) => {
  const form = fields.closest("form");
  delete form.dataset.shown;
  clearTimeout(typing);
  typing = setTimeout(preview, 250, form);
});

on("submit", "form[data-action]", async (form, event) => {
  event.preventDefault();
  clearTimeout(typing);
  const button = $(".primary", form);
  // Nothing is erased before its warning was on the screen.
  if (button.matches(".danger") && !form.dataset.shown) return preview(form);
  previews++;
  button.disabled = true;
  try {
    if (form.elements.upload?.value === "") await upload(form);
    const result = await send(form, false);
    if (form.elements.key) localStorage[document.body.dataset.key] = form.elements.key.value;
    if (!result.task) showPlan(form, result);
    else if (Object.keys(result.secrets).length) showSecrets(result);
    else if (["change-password", "enroll-totp"].includes(form.dataset.action)) $("#logout").click();
    else if (form.isConnected) follow(result.task);
  } catch (error) {
    const plan = await send(form, true).catch(() => null);
    if (plan?.checks.length && error.message.includes("--accept")) showPlan(form, plan);
    else showError(form, error, "bad");
  }
  button.disabled = false;
});

on("click", "[data-close]", () => dialog.close());
dialog.addEventListener("close", () => dialog.open || $("#dialog").replaceChildren());

on("click", "[data-console]", async (button) => {
  const place = $("#console");
  place.hidden = false;
  place.replaceChildren(notice("plain", "Opening the console…"));
  try {
    const { url, command } = await api("POST", `/vms/${button.dataset.console}/console`);
    const src = `${url}&scale=true`;
    const tab = element("a", { href: src, target: "_blank", rel: "noreferrer" }, "Open in a new tab");
    place.replaceChildren(
      element("iframe", { src, title: "Console", sandbox: "allow-scripts allow-same-origin" }),
      element("p", { className: "head" }, element("code", {}, command), tab),
    );
  } catch (error) {
    place.replaceChildren(notice("bad", error.message));
  }
});
