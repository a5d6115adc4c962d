// Selects VMs for one action. The selection is kept by id, since a live update may reorder the rows.
"use strict";

let picked = new Set();
const boxes = () => [...document.querySelectorAll("[data-pick]")];

function showSelection() {
  const bar = $("#selection");
  if (!bar) return;
  picked = new Set(boxes().map((box) => box.dataset.pick).filter((id) => picked.has(id)));
  for (const box of boxes()) box.checked = picked.has(box.dataset.pick);
  if ($("#pick-all")) $("#pick-all").checked = picked.size === boxes().length;
  bar.hidden = !picked.size;
  $("b", bar).textContent = `${picked.size} selected`;
  for (const { dataset } of bar.querySelectorAll("button")) {
    dataset.form = `${dataset.form.split("?")[0]}?vms=${[...picked]}`;
  }
}

on("change", "[data-pick], #pick-all", (changed) => {
  for (const box of changed.dataset.pick ? [changed] : boxes()) {
    picked[changed.checked ? "add" : "delete"](box.dataset.pick);
  }
  showSelection();
});
document.addEventListener("htmx:after:swap", showSelection);
