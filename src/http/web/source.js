// A policy's source in the editor.

import { isAdmin } from "./access.js";
import { codeEditor } from "./code.js";
import { diff } from "./diff.js";
import { h } from "./dom.js";
import { draftOf, findMark } from "./draft.js";
import { changePanel } from "./panel.js";
import { TEMPLATES } from "./templates.js";
import { ORIGINAL, useActiveSource, usePolicy, useSource } from "./versions.js";
import { card, facts, loaded, muted, pairs } from "./widgets.js";

/** @param {string} kind @param {boolean} isBuiltIn otherwise a file in --policy-dir may take its place */
const originalCard = (kind, isBuiltIn) => card(isBuiltIn ? "Built-in policy" : "File or built-in policy",
  loaded(useSource(kind, ORIGINAL), "the source", (value) =>
    codeEditor({ label: "Built-in source", value, readOnly: true })));

/** The lines of a fault are those of the active source. @param {string} kind */
function faultMarks(kind) {
  const fault = usePolicy(kind)?.fault;
  const mark = fault && findMark(kind, "bad", fault.message, fault.traceback);
  return mark ? [mark] : [];
}

/** @param {string} kind @param {Api.Version[]} versions */
export function sourceTab(kind, [active]) {
  const draft = draftOf(kind, "source");
  const source = useActiveSource(kind, active);
  const { version = active, text = "", isBuiltIn = false } = source.data ?? {};
  // Setting a parameter replaces the built-in text with a reference to it, which is not a change of the source.
  if (source.data) draft.follow(version.version, { source: isBuiltIn ? "" : text });
  const edited = draft.edits.get("source")?.text;
  const template = (isBuiltIn || source.data?.text === "") && isAdmin() ? TEMPLATES[kind] : undefined;
  const showsOriginal = (isBuiltIn && Boolean(template)) || (version.source === "pushed" && text.includes(`shipped.${kind}`));
  const isActiveText = edited === undefined && !template;
  const editor = card(`${kind}.lua`, loaded(source, "the source", () => codeEditor({
    label: "Source", key: kind, value: edited ?? template ?? text, readOnly: !isAdmin(),
    marks: isActiveText && !draft.marks.length ? faultMarks(kind) : draft.marks,
    onChange: (value, isUndo) => draft.edit("source", value, template ?? text, isUndo),
  })), template && muted(`A template; ${isBuiltIn ? "the built-in" : "no"} policy is active`));
  return [
    h("div", { class: showsOriginal && "columns" }, editor, showsOriginal && originalCard(kind, isBuiltIn)),
    draft.hasChanges && source.data && !template && card("Your changes", diff(text, edited ?? "")),
    isAdmin() ? changePanel(draft, "PUT", () => ({ source: draft.edits.get("source")?.text ?? template }))
      : card(null, facts({ Overrides: pairs(version.params) })),
  ];
}
