// Shows the text field with the rules as rows. The field stays the value of the form, and the server checks it.
import { announce } from "./live.mjs";

const RULE = /^(allow|deny)\s+(publish|subscribe|all)\s+("(?:[^"\\]|\\.)*"|[^\s"]\S*)((?:\s+(?:qos|retain)=\S+)*)$/;
const SHORT_PLACEHOLDERS = new Map([["%u", "${username}"], ["%c", "${clientid}"]]);

const byId = (id) => document.getElementById(id);
const form = byId("rule-form");
const field = byId("f-rules");
const editor = byId("rule-rows");
const list = editor?.querySelector("ol");
const { values, errors } = JSON.parse(editor?.dataset.editor ?? "{}");

const linesOf = (text) => text.split("\n").map((line) => line.trim()).filter(Boolean);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

// Returns undefined for a line that a row cannot show.
function parseRule(line) {
  const match = RULE.exec(line);
  if (!match) return undefined;
  const [, effect, action, written, conditions] = match;
  try {
    const topic = written.startsWith('"') ? JSON.parse(written) : written;
    if (topic !== topic.trim() || /[\r\n]/.test(topic)) return undefined;
    return { effect, action, topic, conditions: conditions.trim().replace(/\s+/g, " ") };
  } catch {
    return undefined;
  }
}

// A new row without a topic is left out. An emptied topic is sent, so that no rule is lost by mistake.
function lineOf(row) {
  const value = (name) => row.querySelector(name).value.trim();
  const topic = value(".filter");
  if (topic === "" && row.classList.contains("new")) return "";
  const written = /^$|[\s"]/.test(topic) ? JSON.stringify(topic) : topic;
  return `${value(".effect")} ${value(".action")} ${written} ${value(".conditions")}`.trim();
}

function exampleOf(topic) {
  if (!values) return [];
  if (topic.startsWith("eq ")) return [topic.slice(3)];
  const levels = topic.split("/").map((level) => SHORT_PLACEHOLDERS.get(level) ?? level);
  return levels.join("/").split(/\$\{([^}]*)\}/).map((part, index) => {
    if (index % 2 === 0) return part;
    const placeholder = `\${${part}}`;
    const value = Object.hasOwn(values, part) ? values[part] : "";
    if (value && !/^\$|[/+#]/.test(value)) return element("abbr", { title: placeholder, textContent: value });
    if (!value && ["clientid", "username"].includes(part)) return element("span", { className: "muted", textContent: placeholder });
    return element("span", { className: "deny", title: placeholder, textContent: "(no value)" });
  });
}

function addRow(rule, why) {
  const row = editor.querySelector("template").content.firstElementChild.cloneNode(true);
  list.append(row);
  const topic = row.querySelector(".filter");
  if (!rule) {
    row.classList.add("new");
    return topic;
  }
  const conditions = row.querySelector(".conditions");
  if (![...conditions.options].some((option) => option.value === rule.conditions)) conditions.add(new Option(rule.conditions));
  conditions.value = rule.conditions;
  row.querySelector(".effect").value = rule.effect;
  row.querySelector(".action").value = rule.action;
  topic.value = rule.topic;
  if (why) {
    const error = Object.assign(row.querySelector(".error"), { hidden: false, id: `rule-error-${list.children.length}` });
    error.append("✕ ", ...why.split("`").map((textContent, index) => element(index % 2 ? "code" : "span", { textContent })));
    topic.setAttribute("aria-invalid", "true");
    topic.setAttribute("aria-describedby", error.id);
  }
  return topic;
}

function showState() {
  for (const [index, row] of [...list.children].entries()) {
    for (const control of row.querySelectorAll("[data-name]")) control.ariaLabel = `${control.dataset.name} rule ${index + 1}`;
    row.querySelector(".example").replaceChildren(...exampleOf(row.querySelector(".filter").value.trim()));
  }
  const saved = linesOf(form.dataset.saved);
  const current = linesOf(field.value);
  const changed = [...current.keys()].filter((index) => current[index] !== saved[index]);
  let text = "";
  if (changed.length > 1 || current.length < saved.length) text = "The changes are not saved yet.";
  else if (changed.length === 1) text = `Rule ${changed[0] + 1} is not saved yet.`;
  if (byId("unsaved").textContent !== text) byId("unsaved").textContent = text;
  byId("discard").hidden = text === "";
}

function showMode(hasRows) {
  if (!hasRows) list.replaceChildren();
  editor.hidden = !hasRows;
  byId("add-rule").hidden = !hasRows;
  byId("rule-text").hidden = hasRows;
  byId("rule-mode").textContent = hasRows ? "Edit as text" : "Edit as rows";
}

function showRows(rowErrors = []) {
  const rules = linesOf(field.value).map(parseRule);
  const unreadable = rules.indexOf(undefined);
  showMode(unreadable < 0);
  if (unreadable >= 0) {
    byId("unsaved").textContent = `Rule ${unreadable + 1} can be edited only as text.`;
    return;
  }
  list.replaceChildren();
  rules.forEach((rule, index) => addRow(rule, rowErrors[index]));
  if (rules.length === 0) addRow();
  showState();
}

// The event also makes the page warn before the changes are lost.
const reportChange = () => list.dispatchEvent(new Event("input", { bubbles: true }));

// The other rows move, because a moved element would lose the focus and the pointer.
function moveRow(row, wanted) {
  const rows = [...list.children];
  const from = rows.indexOf(row);
  const to = Math.max(0, Math.min(wanted, rows.length - 1));
  if (to === from) return;
  if (to < from) row.after(...rows.slice(to, from));
  else row.before(...rows.slice(from + 1, to + 1));
  announce(`The rule is now number ${to + 1}.`);
  reportChange();
}

function listenToRows() {
  list.addEventListener("input", ({ target }) => {
    if (target.matches(".filter")) target.setCustomValidity(target.value.trim().includes("\n") ? "Enter one topic in each row." : "");
  });
  for (const type of ["input", "change"]) {
    list.addEventListener(type, () => { field.value = [...list.children].map(lineOf).filter(Boolean).join("\n"); });
    form.addEventListener(type, showState);
  }
  list.addEventListener("click", ({ target }) => {
    const row = target.closest(".remove")?.parentElement;
    if (!row) return;
    (row.nextElementSibling?.querySelector(".remove") ?? byId("add-rule")).focus();
    row.remove();
    reportChange();
  });
  list.addEventListener("keydown", (event) => {
    // The field of a topic is a text area only so that a long topic wraps.
    if (event.key === "Enter" && !event.isComposing && event.target.matches(".filter")) {
      event.preventDefault();
      form.querySelector(".primary").click();
    }
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (!step || !event.target.matches(".grip")) return;
    event.preventDefault();
    const row = event.target.parentElement;
    moveRow(row, [...list.children].indexOf(row) + step);
  });
  list.addEventListener("pointerdown", ({ target, pointerId }) => target.closest(".grip")?.setPointerCapture(pointerId));
  list.addEventListener("pointermove", ({ target, pointerId, clientY }) => {
    if (!target.matches(".grip") || !target.hasPointerCapture(pointerId)) return;
    const row = target.parentElement;
    const isAbove = (other) => other !== row && other.getBoundingClientRect().top + other.offsetHeight / 2 < clientY;
    moveRow(row, [...list.children].filter(isAbove).length);
  });
}

if (form) {
  listenToRows();
  byId("rule-mode").hidden = false;
  byId("rule-mode").addEventListener("click", () => (editor.hidden ? showRows() : showMode(false)));
  byId("add-rule").addEventListener("click", () => {
    const topic = addRow();
    showState();
    topic.focus();
  });
  byId("discard").addEventListener("click", () => {
    form.reset();
    field.value = form.dataset.saved;
    showRows();
    byId("rule-mode").focus();
  });
  document.querySelector('.summary [href="#f-rules"]')?.addEventListener("click", (event) => {
    if (editor.hidden) return;
    event.preventDefault();
    (list.querySelector("[aria-invalid]") ?? byId("add-rule")).focus();
  });
  showRows(errors);
}
