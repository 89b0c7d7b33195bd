// The console's only script: themes, live updates, copy buttons and keyboard shortcuts. Every page works without it.

"use strict";

const REFRESH_INTERVAL_MS = 2_000;
const REFRESH_TIMEOUT_MS = 10_000;
const BACKOFF_MAX_MS = 30_000;
const FEED_ROWS_MAX = 300;
const COPIED_DISPLAY_MS = 1_500;
const KEY_SEQUENCE_TIMEOUT_MS = 2_000;

/** Attributes that record what the user did, which an update must not undo. */
const USER_ATTRIBUTES = new Set(["open", "data-copied"]);

const root = document.documentElement;

/** @param {string} id An element that the layout guarantees. */
function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`the page has no element #${id}`);
  return element;
}

/**
 * Leaves equal text alone, which screen readers would announce again.
 * @param {Node} node
 * @param {string | null} text
 */
function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

// Preferences

/** @param {string} name */
function loadPreference(name) {
  try {
    return localStorage.getItem(`flotilla.${name}`);
  } catch {
    return null;
  }
}

/**
 * @param {string} name
 * @param {string} value
 */
function savePreference(name, value) {
  try {
    localStorage.setItem(`flotilla.${name}`, value);
  } catch {
    // Storage is disabled, so the preference applies to this page only.
  }
}

function applyTheme(theme = loadPreference("theme") ?? "system") {
  root.dataset.theme = theme;
  for (const button of document.querySelectorAll("[data-set-theme]")) {
    button.setAttribute("aria-pressed", String(button.getAttribute("data-set-theme") === theme));
  }
}

// Patching

/**
 * Makes `current` equal to `fresh` in place. Reused elements keep their focus, scroll position and typed input.
 * @param {Node} current
 * @param {Node} fresh
 */
function patch(current, fresh) {
  if (current.isEqualNode(fresh)) return;
  if (!(current instanceof Element && fresh instanceof Element)) return setText(current, fresh.textContent);
  for (const name of new Set([...current.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (USER_ATTRIBUTES.has(name) || value === current.getAttribute(name)) continue;
    if (value === null) current.removeAttribute(name);
    else current.setAttribute(name, value);
  }
  patchChildren(current, fresh);
}

/**
 * @param {Element} current
 * @param {Element} fresh
 */
function patchChildren(current, fresh) {
  const unused = Map.groupBy(current.childNodes, identity);
  const children = [...fresh.childNodes].map((child) => {
    const reused = unused.get(identity(child))?.shift();
    if (reused) patch(reused, child);
    return reused ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();

  let next = current.firstChild;
  for (const child of children) {
    // Moving the focused element would blur it, so its siblings move around it.
    if (child === next || child.contains(document.activeElement)) next = child.nextSibling;
    else current.insertBefore(child, next);
  }
}

/**
 * Siblings with the same identity are matched in order.
 * @param {Node} node
 */
function identity(node) {
  if (!(node instanceof Element)) return node.nodeName;
  const key = node.id || node.getAttribute("data-key") || node.getAttribute("name") || node.classList.item(0);
  return `${node.nodeName} ${key}`;
}

// Live updates

/** @typedef {{ message: string, remedy: "Retry" | "Reload" | "Sign in" }} Problem */

function liveRegions() {
  return [...document.querySelectorAll("[data-live], #page-heading")];
}

function isLiveTextSelected() {
  const selection = getSelection();
  if (!selection || selection.isCollapsed) return false;
  return liveRegions().some((region) => selection.getRangeAt(0).intersectsNode(region));
}

/** @returns {Promise<Document | Problem>} The current version of this page. */
async function fetchPage() {
  try {
    const url = document.querySelector("[data-feed]")?.getAttribute("data-feed") ?? location.href;
    const response = await fetch(url, {
      headers: { Accept: "text/html", "Flotilla-Refresh": "1" },
      cache: "no-store",
      redirect: "manual",
      signal: AbortSignal.timeout(REFRESH_TIMEOUT_MS),
    });
    if (response.status === 401 || response.type === "opaqueredirect") {
      return { message: "Your session has ended.", remedy: "Sign in" };
    }
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (!response.ok) {
      const reason = page.querySelector("h1, strong")?.textContent ?? `HTTP status ${response.status}`;
      return { message: `The update failed: ${reason}.`, remedy: "Reload" };
    }
    const isComplete = liveRegions().every((region) => page.getElementById(region.id));
    return isComplete ? page : { message: "This page has changed.", remedy: "Reload" };
  } catch {
    return { message: "This node is not responding.", remedy: "Retry" };
  }
}

/**
 * A feed is a table whose updates have only new rows, and whose `data-feed` is the URL of the next update.
 * @param {Document} page The update, to which the current rows are appended.
 */
function keepFeedRows(page) {
  const body = page.querySelector("[data-feed] tbody");
  if (!body) return;
  const rows = [...document.querySelectorAll("[data-feed] tbody tr")].slice(0, FEED_ROWS_MAX - body.childElementCount);
  body.append(...rows.map((row) => row.cloneNode(true)));
}

/** Refreshes the live regions while the tab is visible, with at most one request in flight. */
class LiveUpdates {
  #timer = 0;
  #isInFlight = false;
  #isPaused = false;
  #delayMs = REFRESH_INTERVAL_MS;
  #updatedAt = new Date();
  /** @type {Problem | null} */
  #problem = null;

  start() {
    byId("live-toggle").addEventListener("click", () => {
      this.#isPaused = !this.#isPaused;
      this.#showState();
      this.#refresh();
    });
    byId("live-retry").addEventListener("click", () => {
      if (this.#problem?.remedy !== "Retry") return location.reload();
      this.#isPaused = false;
      this.#refresh();
    });
    document.addEventListener("visibilitychange", () => this.#refresh());
    document.addEventListener("selectionchange", () => this.#showState());
    this.#showState();
    this.#schedule();
  }

  #schedule() {
    this.#timer = setTimeout(() => this.#refresh(), this.#delayMs);
  }

  async #refresh() {
    clearTimeout(this.#timer);
    if (this.#isInFlight || this.#isPaused || document.hidden) return;
    if (isLiveTextSelected()) return this.#schedule();

    this.#isInFlight = true;
    const result = await fetchPage();
    this.#isInFlight = false;

    if (result instanceof Document) {
      this.#problem = null;
      this.#delayMs = REFRESH_INTERVAL_MS;
      if (!this.#isPaused && !isLiveTextSelected()) this.#apply(result);
    } else {
      this.#problem = result;
      this.#delayMs = Math.min(2 * this.#delayMs, BACKOFF_MAX_MS);
    }
    this.#showState();
    if (this.#problem?.remedy !== "Sign in") this.#schedule();
  }

  /** @param {Document} page */
  #apply(page) {
    keepFeedRows(page);
    for (const region of liveRegions()) patch(region, page.getElementById(region.id) ?? region);
    this.#updatedAt = new Date();
  }

  #showState() {
    const [state, label] = this.#state();
    const toggle = byId("live-toggle");
    toggle.hidden = false;
    toggle.dataset.state = state;
    toggle.title = this.#isPaused ? "Resume live updates" : "Pause live updates";
    setText(byId("live-label"), label);

    const problem = this.#problem;
    root.toggleAttribute("data-stale", problem !== null);
    byId("live-banner").hidden = !problem;
    setText(byId("live-problem"), problem && `${problem.message} Last updated ${this.#updatedAt.toLocaleString()}.`);
    setText(byId("live-retry"), problem && problem.remedy);
  }

  #state() {
    if (this.#isPaused) return ["paused", "Paused"];
    if (this.#problem) return ["stale", "Stale"];
    return isLiveTextSelected() ? ["held", "On hold"] : ["live", "Live"];
  }
}

// Copying

/** @param {string} text */
async function writeClipboard(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // The Clipboard API is unavailable over plain HTTP, except on loopback.
    const supplyText = (/** @type {ClipboardEvent} */ event) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    };
    document.addEventListener("copy", supplyText);
    const isCopied = document.execCommand("copy");
    document.removeEventListener("copy", supplyText);
    return isCopied;
  }
}

/** @param {Element} button */
async function copy(button) {
  const isCopied = await writeClipboard(button.getAttribute("data-copy") ?? "");
  if (!isCopied) getSelection()?.selectAllChildren(button.previousElementSibling ?? button);
  button.toggleAttribute("data-copied", isCopied);
  setText(byId("announcement"), isCopied ? "Copied" : "Copying failed. The text is selected instead.");
  setTimeout(() => {
    button.removeAttribute("data-copied");
    setText(byId("announcement"), "");
  }, COPIED_DISPLAY_MS);
}

// Keyboard shortcuts

/** A shortcut activates the element whose `data-shortcut` is its key, or `g`, a space and its key. */
function startShortcuts() {
  const help = /** @type {HTMLDialogElement} */ (byId("shortcuts"));
  const enabled = /** @type {HTMLInputElement} */ (byId("shortcuts-enabled"));
  byId("show-shortcuts").addEventListener("click", () => help.showModal());
  enabled.checked = loadPreference("shortcuts") !== "false";
  enabled.addEventListener("change", () => savePreference("shortcuts", String(enabled.checked)));

  let sequenceDeadline = 0;
  document.addEventListener("keydown", (event) => {
    const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
    if (!enabled.checked || isTyping || event.repeat || event.ctrlKey || event.metaKey || event.altKey) return;
    const keys = event.timeStamp < sequenceDeadline ? `g ${event.key}` : event.key;
    sequenceDeadline = keys === "g" ? event.timeStamp + KEY_SEQUENCE_TIMEOUT_MS : 0;
    const target = document.querySelector(`[data-shortcut="${CSS.escape(keys)}"]:not([hidden])`);
    if (!(target instanceof HTMLElement)) return;
    event.preventDefault();
    if (target instanceof HTMLInputElement) target.focus();
    else target.click();
  });
}

// Startup

root.toggleAttribute("data-script", true);
applyTheme();
addEventListener("storage", () => applyTheme());

document.addEventListener("click", (event) => {
  // A double click must not run an action twice.
  if (event.detail > 1 && event.target instanceof Element && event.target.closest("[method=post] [type=submit]")) {
    event.preventDefault();
  }
  const button = event.target instanceof Element ? event.target.closest("button") : null;
  if (button?.hasAttribute("data-copy")) copy(button);
  if (button?.dataset.setTheme) {
    savePreference("theme", button.dataset.setTheme);
    applyTheme(button.dataset.setTheme);
  }
});

// An edit outdates a form's dry run and command. The next submission returns current ones.
document.addEventListener("input", ({ target }) => {
  const action = target instanceof Element && !target.closest("[data-dry-run]") && target.closest(".action");
  if (!action) return;
  for (const outdated of action.querySelectorAll("[data-dry-run], footer")) outdated.remove();
  for (const button of action.querySelectorAll("[data-edited-label]")) {
    button.textContent = button.getAttribute("data-edited-label");
    button.classList.replace("danger", "primary");
  }
});

// The Back button must not restore a secret.
addEventListener("pagehide", () => document.querySelector("[data-secret]")?.remove());

// A token that is pasted into a search must not become part of the URL. Its id finds the same rows.
document.addEventListener("submit", () => {
  for (const input of document.querySelectorAll("[data-token-search] input")) {
    if (input instanceof HTMLInputElement) input.value = input.value.replace(/flotilla_([0-9a-f]{16})_\w+/g, "$1");
  }
});

document.addEventListener("DOMContentLoaded", () => {
  applyTheme();
  if (document.getElementById("shortcuts")) startShortcuts();
  if (document.querySelector("[data-live]")) new LiveUpdates().start();
});
