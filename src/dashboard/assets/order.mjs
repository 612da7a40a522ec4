// Reorders a chain with pointer or keyboard.
import { announce, busy, reloadIfOutdated, setState } from "./live.mjs";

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

async function drop() {
  const { grip, row, before } = lifted;
  const previous = before.map((one) => one.dataset.id).join(" ");
  const order = ids().join(" ");
  release(false);
  if (previous === order) { done(); return; }
  const form = document.getElementById("order");
  const body = new URLSearchParams({ chain: form.elements.chain.value, was: form.elements.was.value, order });
  let response;
  try {
    response = await fetch(list.dataset.order, { method: "POST", body, headers: { accept: "application/json" } });
  } catch { response = undefined; }
  if (response?.status === 204) {
    setState(response.headers.get("x-version"));
    form.elements.was.value = order;
    rows().forEach((one, at, all) => {
      one.querySelector(".place").textContent = at + 1;
      for (const button of one.querySelectorAll("[name=move]")) {
        button.disabled = at === (/^(up|top) /.test(button.value) ? 0 : all.length - 1);
        button.removeAttribute("title");
      }
    });
    announce(`${nameOf(row)} is now ${ids().indexOf(row.dataset.id) + 1} of ${rows().length}. Saved.`);
    grip.focus();
    done();
    return;
  }
  list.append(...before);
  // Submits the same request as a form, so that the server can show the error.
  const input = document.createElement("input");
  input.type = "hidden";
  input.name = "order";
  input.value = order;
  form.append(input);
  form.submit();
}

function done() { busy.delete("order"); reloadIfOutdated(); }

if (list) {
  for (const grip of list.querySelectorAll(".grip")) {
    grip.hidden = false;
    grip.addEventListener("keydown", (event) => {
      const keys = { ArrowUp: () => position() - 2, ArrowDown: () => position(), Home: () => 0, End: () => rows().length };
      if (event.key === " " || event.key === "Enter") {
        event.preventDefault();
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
