// The dialog for operators' actions. It shows what an action would do, and sends it only once that is confirmed.

import { isAdmin } from "./access.js";
import { ApiError, refreshAll, useNode, useWhoami } from "./api.js";
import { byId, h, redraw, show } from "./dom.js";
import { button, empty, muted, notice } from "./widgets.js";

const TYPING_MS = 250;

/**
 * @typedef {Record<string, string>} Inputs a checkbox is "on" or ""
 * @typedef {{name: string, label: string, value?: string, options?: string[][], checkbox?: boolean,
 *   required?: boolean}} Field
 * @typedef {{allowed: boolean, notes: () => Child}} Preview
 *
 * @typedef {object} Action
 * @property {string} label of the button that opens the dialog
 * @property {string} [owner] the user who may run it without being an admin
 * @property {string} title also the label of the button that confirms
 * @property {Field[]} [fields]
 * @property {() => Child} [details] shown below the preview
 * @property {(inputs: Inputs) => Promise<Preview>} preview
 * @property {(inputs: Inputs) => Promise<string>} run returns what was done
 */

/** @type {{action: Action, inputs: Inputs, preview?: Preview, busy?: boolean, done?: boolean} | undefined} */
let state;
let revision = 0; // A preview counts only for the input that it was requested with.
let timer = 0;

const element = () => /** @type {HTMLDialogElement} */ (byId("dialog"));

const OUTCOMES = {
  none: "Nothing was changed.",
  unknown: "The change may have been applied. Check before you try again.",
};

/** @param {unknown} error @param {string} [outcome] @returns {Preview} */
const refusal = (error, outcome) => ({
  allowed: false,
  notes: () => [notice("bad", error instanceof Error ? error.message : String(error)), outcome && notice("warn", outcome)],
});

/** @param {number} delayMs */
function requestPreview(delayMs) {
  const [opened, requested] = [state, ++revision];
  if (!opened) return;
  opened.preview = undefined;
  clearTimeout(timer);
  timer = setTimeout(async () => {
    const preview = await opened.action.preview(opened.inputs).catch((error) => refusal(error));
    if (requested === revision) opened.preview = preview;
    redraw();
  }, delayMs);
  redraw();
}

async function confirmAction() {
  const opened = state;
  if (!opened?.preview?.allowed || opened.busy) return;
  opened.busy = true;
  renderDialog();
  try {
    const result = await opened.action.run(opened.inputs);
    opened.preview = { allowed: false, notes: () => notice("good", result) };
    opened.done = true;
  } catch (error) {
    opened.preview = refusal(error, OUTCOMES[error instanceof ApiError ? error.outcome : "unknown"]);
  }
  opened.busy = false;
  refreshAll();
  renderDialog();
  element().querySelector("button")?.focus();
  redraw();
}

/** @param {Field} field @param {Inputs} inputs @param {boolean} [disabled] */
function fieldView({ name, label, options, checkbox, required }, inputs, disabled) {
  /** @param {{target: HTMLInputElement}} event */
  const oninput = ({ target }) => {
    inputs[name] = checkbox ? (target.checked ? "on" : "") : target.value;
    requestPreview(TYPING_MS);
  };
  if (checkbox) return h("label", { class: "check" }, h("input", { type: "checkbox", name, disabled, oninput }), label);
  const attributes = { name, disabled, required, oninput, value: inputs[name] };
  return h("label", {}, muted(label), options
    ? h("select", attributes, options.map(([value, text]) => h("option", { value }, text)))
    : h("input", { ...attributes, autocomplete: "off", maxlength: 256 }));
}

export function renderDialog() {
  if (!state) return;
  const { action, inputs, preview, busy, done } = state;
  const isComplete = !action.fields?.some(({ name, required }) => required && !inputs[name].trim());
  show("dialog",
    h("div", { class: "card-head" }, h("h2", { id: "dialog-title" }, action.title),
      muted(`Cluster ${useNode().data?.cluster}`)),
    action.fields && h("div", { class: "form" }, action.fields.map((field) => fieldView(field, inputs, busy || done))),
    h("div", { class: "result", role: "status", "aria-busy": (busy || !preview) && "true" },
      busy || !preview ? empty(busy ? "Applying… This cannot be cancelled." : "Working…") : preview.notes()),
    h("div", {}, !done && action.details?.()),
    h("div", { class: "form apply" }, button(done ? "Close" : "Cancel", () => element().close(), { disabled: busy }),
      !done && preview && !preview.allowed && button("Check again", () => requestPreview(0)),
      !done && button(action.title, confirmAction,
        { class: "primary", disabled: busy || !preview?.allowed || !isComplete })));
}

/** @param {Action} action */
export function openDialog(action) {
  state = { action, inputs: Object.fromEntries(action.fields?.map(({ name, value = "" }) => [name, value]) ?? []) };
  show("dialog");
  requestPreview(0);
  renderDialog();
  element().showModal();
}

/** Only an admin and the action's `owner` get the button. @param {Action | false | undefined} action */
export function actionButton(action) {
  if (!action) return false;
  const isOwner = Boolean(action.owner) && action.owner === useWhoami().data?.user;
  return (isAdmin() || isOwner) && button(action.label, () => openDialog(action));
}

// A request that is in flight will take effect, so its dialog stays open. A browser lets a page refuse only one Escape.
addEventListener("hashchange", () => state?.busy || element().close());
element().addEventListener("cancel", (event) => state?.busy && event.preventDefault());
element().addEventListener("close", () => {
  if (state?.busy) element().showModal();
  else if (!element().open) state = undefined;
  if (document.activeElement?.matches("body, dialog:not([open]) *")) byId("view").focus({ preventScroll: true });
});
