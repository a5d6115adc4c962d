// Shared by the other scripts. Text from the server only ever becomes text nodes.
"use strict";

const $ = (selector, within = document) => within.querySelector(selector);

function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

const notice = (tone, ...children) => element("p", { className: `notice ${tone}` }, ...children);

// Also for elements that a live update adds later.
function on(type, selector, handle) {
  document.addEventListener(type, (event) => {
    const target = event.target.closest?.(selector);
    if (target) handle(target, event);
  });
}

// The same request may succeed later.
class TemporaryError extends Error {}

const explain = ({ error, cure }) => `${error.replace(/\.$/, "")}. ${cure}`;

async function api(method, path, body) {
  let response, answer;
  try {
    response = await fetch(`/api/v1${path}`, {
      method,
      headers: { "Content-Type": "application/json", "X-CSRF-Token": document.body.dataset.csrf },
      body: body && JSON.stringify(body),
      signal: AbortSignal.timeout(90_000),
    });
    answer = await response.json();
  } catch {
    throw new TemporaryError("The server did not respond. Check Tasks before you repeat an action.");
  }
  if (response.ok) return answer;
  const Kind = [429, 503].includes(response.status) ? TemporaryError : Error;
  throw new Kind(explain(answer), { cause: answer });
}
