// Reorders a chain with pointer or keyboard.
import { announce, busy, reloadIfOutdated } from "./live.mjs";

const list = document.getElementById("chain");
const rows = () => [...list.children];
const ids = () => rows().map((row) => row.dataset.id);
const nameOf = (row) => row.querySelector(".name").textContent;
let lifted;

function lift(grip, device) {
  const row = grip.closest("li");
  lifted = { grip, row, device, before: rows() };
  busy.add("order");
  row.classList.add("lifted");
  grip.setAttribute("aria-pressed", "true");
  announce(`${nameOf(row)} is lifted. Position ${position()} of ${rows().length}.`);
}

const position = () => rows().indexOf(lifted.row) + 1;

function move(to) {
  const others = rows().filter((row) => row !== lifted.row);
  const target = Math.max(0, Math.min(to, others.length));
  const next = others[target] ?? null;
  if (lifted.row.nextElementSibling === next) return;
  if (list.moveBefore) list.moveBefore(lifted.row, next);
  else { list.insertBefore(lifted.row, next); lifted.grip.focus(); }
  announce(`Position ${position()} of ${rows().length}.`);
}

function release(isCancelled) {
  const { grip, row, before } = lifted;
  row.classList.remove("lifted");
  grip.setAttribute("aria-pressed", "false");
  if (isCancelled) {
    list.append(...before);
    grip.focus();
    announce(`${nameOf(row)} is back at its position.`);
  }
  lifted = undefined;
}

// Submits the form like the buttons do, so that the next page offers Undo or shows the error.
function drop() {
  const { row, before } = lifted;
  const order = ids().join(" ");
  release(false);
  if (before.map((one) => one.dataset.id).join(" ") === order) { done(); return; }
  const form = document.getElementById("order");
  for (const [name, value] of [["order", order], ["dragged", row.dataset.id]]) form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
  sessionStorage.setItem("dragged", JSON.stringify({ id: row.dataset.id, top: scrollY }));
  list.inert = true;
  form.submit();
}

function done() { busy.delete("order"); reloadIfOutdated(); }

const dragged = JSON.parse(sessionStorage.getItem("dragged") ?? "null");
sessionStorage.removeItem("dragged");

if (list) {
  // After the page's own script has set the focus.
  if (dragged) addEventListener("DOMContentLoaded", () => {
    scrollTo(0, dragged.top);
    rows().find((row) => row.dataset.id === dragged.id)?.querySelector(".grip").focus({ preventScroll: true });
  });
  // The browser's history can bring back the page as it was during the request.
  addEventListener("pageshow", () => { if (list.inert) location.reload(); });
  for (const grip of list.querySelectorAll(".grip")) {
    grip.hidden = false;
    grip.addEventListener("keydown", (event) => {
      const keys = { ArrowUp: () => position() - 2, ArrowDown: () => position(), Home: () => 0, End: () => rows().length };
      if (event.key === " " || event.key === "Enter") {
        event.preventDefault();
        if (event.repeat) return;
        if (lifted) drop(); else lift(grip, "keyboard");
      } else if (lifted && event.key === "Escape") { event.preventDefault(); release(true); done(); }
      else if (lifted && keys[event.key]) { event.preventDefault(); move(keys[event.key]()); }
    });
    grip.addEventListener("pointerdown", (event) => {
      if (event.button !== 0 || lifted || grip.disabled) return;
      event.preventDefault();
      grip.focus();
      grip.setPointerCapture(event.pointerId);
      lift(grip, "pointer");
    });
    grip.addEventListener("pointermove", (event) => {
      if (lifted?.device !== "pointer") return;
      const others = rows().filter((row) => row !== lifted.row);
      const above = others.filter((row) => {
        const box = row.getBoundingClientRect();
        return event.clientY > box.top + box.height / 2;
      });
      move(above.length);
    });
    grip.addEventListener("pointerup", () => { if (lifted?.device === "pointer") drop(); });
    grip.addEventListener("pointercancel", () => { if (lifted?.device === "pointer") { release(true); done(); } });
  }
  addEventListener("keydown", (event) => { if (event.key === "Escape" && lifted?.device === "pointer") { release(true); done(); } });
}
