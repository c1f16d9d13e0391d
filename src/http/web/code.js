// An editor for Lua, made with CodeMirror.

import { h } from "./dom.js";

/**
 * @typedef {{line: number, tone: Tone, message: string}} Mark lines count from 1
 * @typedef {{label: string, value: string, key?: string, readOnly?: boolean, marks?: Mark[],
 *   onChange?: OnChange}} Options
 * @typedef {(value: string, isUndo: boolean) => void} OnChange
 * @typedef {{update: (options: Options) => void}} Widget
 */

/** @type {Promise<unknown> | undefined} */
let loading;

/** Resolves when both files have loaded or failed. */
function loadCodeMirror() {
  const url = (/** @type {string} */ name) => new URL(name, import.meta.url).href;
  loading ??= Promise.all([h("link", { rel: "stylesheet", href: url("codemirror.css") }),
    h("script", { src: url("codemirror.js") })].map((element) => new Promise((resolve) => {
    element.onload = element.onerror = resolve;
    document.head.append(element);
  })));
  return loading;
}

/** CodeMirror reports every line end as LF. @param {string} text */
const withLineFeeds = (text) => text.replace(/\r\n?/g, "\n");

/** Returns the index of the first line after the opening comments. @param {string} text */
const firstCodeLine = (text) => Math.max(text.split("\n").findIndex((line) => !/^\s*(--|$)/.test(line)), 0);

/**
 * Replaces only the part that differs, which keeps the cursor and can be undone.
 * @param {CodeMirror.Editor} editor @param {string} text
 */
function replaceText(editor, text) {
  const old = editor.getValue();
  const shorter = Math.min(old.length, text.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === text[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === text.at(-1 - tail)) tail++;
  editor.replaceRange(text.slice(head, text.length - tail), editor.posFromIndex(head),
    editor.posFromIndex(old.length - tail), "setValue");
}

/** Returns a function that removes the mark. @param {CodeMirror.Editor} editor @param {Mark} mark */
function addMark(editor, { line, tone, message }) {
  // An error at the end of the source names the line after the last one.
  const handle = editor.addLineClass(Math.min(line, editor.lineCount()) - 1, "background", `marked ${tone}`);
  const widget = editor.addLineWidget(handle, h("p", { class: `mark-text ${tone}` }, message));
  return () => {
    editor.removeLineClass(handle, "background");
    widget.clear();
  };
}

/**
 * @param {CodeMirror.Factory} create @param {HTMLElement} parent @param {OnChange} onChange
 * @returns {Widget}
 */
function codeMirror(create, parent, onChange) {
  // Tab keeps moving the focus, so that the keyboard can leave the editor.
  const editor = create(parent, {
    mode: "lua", theme: "veena", lineNumbers: true, lineWrapping: true, matchBrackets: true, indentUnit: 2,
    extraKeys: { Tab: false, "Shift-Tab": false },
  });
  new ResizeObserver(() => editor.refresh()).observe(parent);
  editor.on("change", (_, { origin }) => origin !== "setValue" && onChange(editor.getValue(), origin === "undo"));
  /** @type {(() => void)[]} */
  let removers = [];
  let shownMarks = "[]";
  let isNew = true;
  return {
    update({ label, value, readOnly = false, marks = [] }) {
      editor.setOption("screenReaderLabel", label);
      if (editor.getOption("readOnly") !== readOnly) {
        editor.setOption("readOnly", readOnly);
        editor.setOption("lineWrapping", !readOnly);
      }
      if (editor.getValue() !== withLineFeeds(value)) {
        replaceText(editor, withLineFeeds(value));
        shownMarks = "";
      }
      if (isNew) {
        editor.clearHistory();
        editor.setCursor(0, 0);
        editor.scrollTo(0, readOnly ? editor.heightAtLine(firstCodeLine(value), "local") : 0);
        isNew = false;
      }
      if (shownMarks === JSON.stringify(marks)) return;
      shownMarks = JSON.stringify(marks);
      removers.forEach((remove) => remove());
      removers = marks.filter(({ line }) => line > 0).map((mark) => addMark(editor, mark));
      if (marks.length) editor.scrollIntoView({ line: Math.min(marks[0].line, editor.lineCount()) - 1, ch: 0 }, 80);
    },
  };
}

/** @type {Map<string | undefined, CodeEditor>} An editor with a key keeps its undo history while another view is shown. */
const kept = new Map();

/** A render creates a new element each time. dom.js keeps the one on the page, and hands it the new options. */
class CodeEditor extends HTMLElement {
  /** @type {Options} */
  #options = { label: "", value: "" };
  /** @type {Widget | undefined} */
  #widget;

  get options() {
    return this.#options;
  }

  set options(options) {
    this.#options = options;
    this.#widget?.update(options);
  }

  async connectedCallback() {
    if (this.#options.key) kept.set(this.#options.key, this);
    await loadCodeMirror();
    if (this.#widget || !this.isConnected) return;
    if (!window.CodeMirror) {
      this.replaceChildren(h("p", { class: "notice bad" }, "The editor could not be loaded. Reload the page."));
      return;
    }
    this.#widget = codeMirror(window.CodeMirror, this, (...change) => this.#options.onChange?.(...change));
    this.#widget.update(this.#options);
  }
}
customElements.define("code-editor", CodeEditor);

/** @param {Options} options */
export function codeEditor(options) {
  const known = kept.get(options.key);
  return Object.assign(known && !known.isConnected ? known : new CodeEditor(), { options });
}
