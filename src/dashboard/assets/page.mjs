// For every page: focus after a form, warning before input is lost, keyboard shortcuts, menus.
import { announce, base, busy, parse } from "./live.mjs";
import "./order.mjs";

const here = location.pathname + location.search;

// The server shows and reads times in the zone of this cookie. A reload would lose a message or repeat a form.
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
const hasZone = () => document.cookie.split("; ").includes(`zone=${zone}`);
if (!hasZone()) {
  document.cookie = `zone=${zone}; path=/; samesite=lax`;
  if (hasZone() && zone !== document.documentElement.dataset.zone && document.querySelector("[data-live]:not([data-answer], :has([data-said]))")) location.reload();
}

// A link for the setup or an invitation has its token in the fragment, which browsers send to no server.
function readToken() {
  const [field, token] = [document.getElementById("f-token"), new URLSearchParams(location.hash.slice(1)).get("token")];
  if (!field || !token) return;
  field.value = token;
  field.parentElement.hidden = true;
  history.replaceState(null, "", location.pathname);
  document.querySelector("#f-username, #f-password").focus();
}
readToken();
addEventListener("hashchange", readToken);

// After a switch or a move, the same control is under the pointer and has the focus, so that a second click undoes the first.
const lastSubmit = JSON.parse(sessionStorage.getItem("used") ?? "null");
sessionStorage.removeItem("used");
const [focusTarget, flash, title] = ["[data-focus]", "[data-said]", "h1"].map((what) => document.querySelector(what));
if (focusTarget) focusTarget.focus();
else if (flash) {
  let control;
  if (lastSubmit?.here === here) {
    scrollTo(0, lastSubmit.top);
    control = [...document.querySelectorAll("button.switch")].find((one) => one.getAttribute("aria-label") === lastSubmit.name);
    // A message must not cover the control or the next one.
    flash.parentElement.classList.toggle("aside", control?.getBoundingClientRect().bottom + 160 > flash.getBoundingClientRect().top);
  }
  (control && !control.disabled ? control : title)?.focus({ preventScroll: true });
  const message = flash.querySelector(".banner > div").lastChild.textContent;
  // Screen readers announce only changes after the page has loaded.
  addEventListener("load", () => announce(message));
  const expire = () => (flash.matches(":hover, :focus-within") ? setTimeout(expire, 2000) : flash.remove());
  if (flash.querySelector(".ok")) setTimeout(expire, 8000);
  flash.querySelector("a").addEventListener("click", (event) => {
    event.preventDefault();
    flash.remove();
    title?.focus({ preventScroll: true });
  });
}

for (const form of document.querySelectorAll("form[data-guard]")) {
  let dirty = false;
  form.addEventListener("input", () => { dirty = true; });
  for (const type of ["submit", "reset"]) form.addEventListener(type, () => { dirty = false; });
  addEventListener("beforeunload", (event) => { if (dirty) event.preventDefault(); });
}

// If the session has expired, the input is restored after signing in, except secrets.
const STORAGE_KEY = "kept";
const isSecret = (field) => ["password", "hidden", "file"].includes(field.type) || field.closest("[data-secret]") !== null;
for (const form of document.querySelectorAll("form[data-guard]")) {
  const saved = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null");
  // The response to a form already contains the input.
  if (saved?.here === here && document.body.dataset.answer === undefined) {
    for (const field of form.elements) {
      if (!field.name || isSecret(field)) continue;
      const values = saved.fields.filter(([name]) => name === field.name).map(([, value]) => value);
      if (field.type === "checkbox" || field.type === "radio") field.checked = values.includes(field.value);
      else if (values.length > 0) field.value = values[0];
    }
  }
  sessionStorage.removeItem(STORAGE_KEY);
  form.addEventListener("submit", () => {
    const secrets = new Set([...form.elements].filter(isSecret).map((field) => field.name));
    const fields = [...new FormData(form)].filter(([name]) => !secrets.has(name));
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ here, fields }));
  });
}
if (!location.pathname.startsWith(base + "/login") && !document.querySelector("form[data-guard]")) sessionStorage.removeItem(STORAGE_KEY);

// Submits a form only once, and marks its button as busy.
addEventListener("submit", (event) => {
  const button = event.submitter;
  if (event.defaultPrevented || !button || event.target.matches("[data-download]")) return;
  if (event.target.dataset.sent) { event.preventDefault(); return; }
  event.target.dataset.sent = "yes";
  // A reload would lose the response.
  busy.add("sent");
  button.setAttribute("aria-busy", "true");
  sessionStorage.setItem("used", JSON.stringify({ here, top: scrollY, name: button.getAttribute("aria-label") }));
});
addEventListener("pageshow", () => {
  busy.delete("sent");
  for (const form of document.forms) delete form.dataset.sent; for (const button of document.querySelectorAll("[aria-busy]")) button.removeAttribute("aria-busy");
});

// A link from a short form to the whole one takes a field along.
for (const link of document.querySelectorAll("a[data-with-field]")) {
  const field = link.closest("form").elements[link.dataset.withField];
  for (const type of ["click", "auxclick"]) link.addEventListener(type, () => {
    const url = new URL(link.href);
    url.searchParams.set(field.name, field.value);
    link.href = url.href;
  });
}

// Closes menus after a click elsewhere.
addEventListener("click", (event) => {
  for (const menu of document.querySelectorAll("details.menu[open]")) if (!menu.contains(event.target)) menu.open = false;
});
addEventListener("keydown", (event) => {
  if (event.key !== "Escape") return;
  for (const menu of document.querySelectorAll("details.menu[open]")) { if (menu.contains(document.activeElement)) menu.querySelector("summary").focus(); menu.open = false; }
});

const isTyping = (event) => event.target.closest("input, textarea, select, [contenteditable]") !== null;

const shortcuts = { o: "/", a: "/authenticators", u: "/users", t: "/try", c: "/cluster", s: "/settings" };
let prefixTime = 0;
addEventListener("keydown", (event) => {
  if (document.documentElement.dataset.keys === "off") return;
  if (event.ctrlKey || event.metaKey || event.altKey || isTyping(event)) return;
  if (event.timeStamp - prefixTime < 1000 && shortcuts[event.key]) { location.assign(base + shortcuts[event.key]); prefixTime = 0; return; }
  if (event.key === "g") prefixTime = event.timeStamp;
  else if (event.key === "?") location.assign(base + "/help#keys");
  else if (event.key === "/") {
    const search = document.querySelector("[role=search] input");
    if (search) { event.preventDefault(); search.focus(); }
  }
});

const button = document.getElementById("search");
if (button) {
  const search = async () => (await import("./palette.mjs")).open();
  button.hidden = false;
  button.addEventListener("click", search);
  addEventListener("keydown", (event) => {
    if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "k") { event.preventDefault(); search(); }
  });
}

// If the panel cannot be loaded, the link opens its page, which says why.
addEventListener("click", (event) => {
  const link = event.target.closest("a[data-panel]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  import("./ban.mjs").then((panel) => panel.open(link.href, link)).catch(() => location.assign(link.href));
});

// A choice with the pointer filters at once. The arrow keys pass through other choices, so the keyboard needs Enter.
for (const select of document.querySelectorAll("select[data-submit]")) {
  let isBrowsing = false;
  select.addEventListener("pointerdown", () => { isBrowsing = false; });
  select.addEventListener("keydown", ({ key }) => {
    isBrowsing = key !== "Enter" && key !== " ";
    if (key === "Enter" && !select.selectedOptions[0].defaultSelected) select.form.requestSubmit();
  });
  select.addEventListener("change", () => { if (!isBrowsing) select.form.requestSubmit(); });
}

// The status of each node opens on hover and focus. The first click then keeps it open.
for (const menu of document.querySelectorAll("details.nodes")) {
  let isPreview = false;
  const show = () => { if (!menu.open) menu.open = isPreview = true; };
  const hide = () => { menu.open = isPreview = false; };
  menu.addEventListener("pointerenter", (event) => { if (event.pointerType === "mouse") show(); });
  menu.addEventListener("pointerleave", () => { if (isPreview && !menu.matches(":focus-within")) hide(); });
  menu.addEventListener("focusin", show);
  menu.addEventListener("focusout", (event) => { if (event.relatedTarget && !menu.contains(event.relatedTarget)) hide(); });
  menu.firstElementChild.addEventListener("click", (event) => { if (isPreview && menu.open) event.preventDefault(); isPreview = false; });
}
addEventListener("toggle", ({ target }) => { if (target.matches(".menu[open]")) target.querySelector("input[type=text]")?.focus(); }, true);

// Controls that need a script.
function showControls() {
  for (const control of document.querySelectorAll("[data-reveal], [data-copy], [data-all]")) control.hidden = false;
}
showControls();
addEventListener("click", async ({ target }) => {
  const [reveal, copy] = [target.closest("[data-reveal]"), target.closest("[data-copy]")];
  if (reveal) {
    const field = reveal.previousElementSibling;
    reveal.setAttribute("aria-pressed", field.type === "password");
    field.type = field.type === "password" ? "text" : "password";
  } else if (copy) {
    const source = document.querySelector(copy.dataset.copy);
    await navigator.clipboard.writeText(source.value ?? source.innerText);
    announce("Copied.");
    copy.classList.add("copied");
    setTimeout(() => copy.classList.remove("copied"), 1500);
  }
});

// Shows a field only while other fields have the values that it needs. Hidden fields are not sent.
function showNeededFields() {
  for (const group of document.querySelectorAll("[data-when]")) {
    const isMet = ([name, values]) => {
      const other = group.closest("form").elements[`settings.${name}`];
      return values.includes(other.type === "checkbox" ? other.checked : other.value);
    };
    group.hidden = !Object.entries(JSON.parse(group.dataset.when)).every(isMet);
  }
}
showNeededFields();
addEventListener("formdata", ({ target, formData }) => {
  for (const field of target.querySelectorAll("[data-when][hidden] [name]")) {
    if (field.name.endsWith(".remove")) formData.set(field.name, "on"); else formData.delete(field.name);
  }
});
addEventListener("change", ({ target }) => {
  showNeededFields();
  if (target.matches("[data-all]")) for (const box of target.form.querySelectorAll("[name=user]")) box.checked = target.checked;
  if (target.matches("[role=search] [type=checkbox][name]")) target.form.requestSubmit();
});

// Replaces only the answer, so that the form keeps its password and its focus.
document.querySelector("form[data-swap]")?.addEventListener("submit", async (event) => {
  const { target: form, submitter: button } = event;
  event.preventDefault();
  if (button.hasAttribute("aria-busy")) return;
  button.setAttribute("aria-busy", "true");
  const request = { method: "POST", body: new URLSearchParams(new FormData(form)) };
  const text = await fetch(form.getAttribute("action"), request).then((response) => response.text()).catch(() => "");
  const answer = parse(text).getElementById(form.dataset.swap);
  if (!answer) return form.submit();
  document.getElementById(answer.id).replaceWith(answer);
  showControls();
  answer.scrollIntoView({ block: "nearest" });
  announce(answer.querySelector(".tab:has(:checked) + * .verdict, .summary")?.textContent);
  button.removeAttribute("aria-busy");
});

// The values of the column under the pointer.
const chart = document.getElementById("chart");
if (chart) {
  const element = (tag, className, ...children) => { const made = Object.assign(document.createElement(tag), { className }); made.append(...children); return made; };
  const column = element("div", "column");
  chart.addEventListener("pointerleave", () => column.remove());
  for (const type of ["pointermove", "pointerdown"]) chart.addEventListener(type, ({ clientX }) => {
    const plot = chart.querySelector(".plot");
    if (!plot) return;
    const [box, columns] = [plot.getBoundingClientRect(), plot.dataset.values.split(";")];
    const index = Math.max(0, Math.min(Math.floor((clientX - box.left) / box.width * columns.length), columns.length - 1));
    const [time, ...values] = columns[index].split(" ");
    const lines = [...document.querySelectorAll("#figures .key")].map((key, at) => element("p", key.className, key.textContent, element("strong", "", values[at])));
    column.replaceChildren(element("div", `popover small ${index < columns.length / 2 ? "after" : "before"}`, element("p", "muted", time), ...(values.length > 0 ? lines.reverse() : ["No data"])));
    const width = box.width / columns.length;
    Object.assign(column.style, { left: `${box.left + width * index}px`, top: `${box.top}px`, width: `${width}px`, height: `${box.height}px` });
    chart.after(column);
  });
}
