// Keeps the keyboard focus when part of a page is redrawn.
//
// A new control replaces an old control if it has the same tag, label and row. A row is identified by
// its `data-key` attribute, or else by the text of its first cell. The focus therefore never moves to
// the button of another row. A control whose text changes needs a `data-key` attribute of its own.

/** For each container that holds the focus in place of a removed control, a description of that control. */
const parked = new WeakMap();

function identityOf(control) {
  const row = control.parentElement?.closest("[data-key], tr, li");
  const label = control.dataset.key ?? control.getAttribute("aria-label") ?? control.getAttribute("href") ?? control.textContent;
  return JSON.stringify([row?.dataset.key ?? row?.firstElementChild.textContent, label]);
}

const equivalents = (container, tag, identity) => [...container.getElementsByTagName(tag)].filter((each) => identityOf(each) === identity);

function describe(container, control) {
  const { localName: tag, selectionStart, selectionEnd, selectionDirection, scrollTop, scrollLeft } = control;
  const identity = identityOf(control);
  const selection = selectionStart == null ? null : [selectionStart, selectionEnd, selectionDirection];
  return { control, tag, identity, index: equivalents(container, tag, identity).indexOf(control), selection, scrollTop, scrollLeft };
}

/** Give the focus to the container, so that the Tab key continues from there and not from the top of the page. */
function park(container, wanted) {
  if (container === document.body || container.tabIndex >= 0) return container.focus({ preventScroll: true });
  parked.set(container, wanted);
  container.tabIndex = -1;
  container.toggleAttribute("data-parked", true);
  container.addEventListener("blur", () => parked.delete(container), { once: true });
  return container.focus({ preventScroll: true });
}

/** Remember which control in `container` has the focus. Returns a function that restores the focus after a redraw. */
export function saveFocus(container) {
  const active = document.activeElement;
  const wanted = active === container ? parked.get(container) : container.contains(active) && describe(container, active);
  if (!wanted) return () => {};
  return () => {
    const control = container.contains(wanted.control) ? wanted.control : equivalents(container, wanted.tag, wanted.identity)[wanted.index];
    if (control === document.activeElement) return;
    control?.focus({ preventScroll: true });
    if (control !== document.activeElement) return park(container, wanted);
    if (wanted.selection && control.selectionStart != null) control.setSelectionRange(...wanted.selection);
    Object.assign(control, { scrollTop: wanted.scrollTop, scrollLeft: wanted.scrollLeft });
  };
}
