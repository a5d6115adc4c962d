// Sends a dialog's file, with progress. Closing the dialog cancels it.
"use strict";

async function upload(form) {
  const [file] = $("[type=file]", form).files;
  const query = new URLSearchParams({ name: file.name });
  await api("GET", `/uploads/check?${query}&size=${file.size}`);
  if (!form.isConnected) throw new Error("The upload was cancelled.");
  const gauge = $("#upload", form);
  const request = new XMLHttpRequest(); // fetch reports no progress
  const listening = new AbortController();
  dialog.addEventListener("close", () => request.abort(), { signal: listening.signal });
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal: listening.signal });
  request.upload.onprogress = ({ loaded, total }) => {
    $("progress", gauge).value = loaded / total;
    gauge.lastChild.textContent = `${Math.floor((100 * loaded) / total)} %`;
    keepSession();
  };
  request.open("PUT", `/api/v1/uploads?${query}`);
  request.setRequestHeader("X-CSRF-Token", document.body.dataset.csrf);
  request.responseType = "json";
  gauge.hidden = false;
  await new Promise((done) => {
    request.onloadend = done;
    request.send(file);
  });
  listening.abort();
  gauge.hidden = request.status !== 200;
  if (gauge.hidden) throw new Error(explain(request.response ?? { error: "The upload was interrupted", cure: "Start it again." }));
  form.elements.upload.value = request.response.id;
}

on("change", "[type=file]", ({ form }) => (form.elements.upload.value = ""));
