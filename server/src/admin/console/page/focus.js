// Keeps the keyboard's focus near an element that is removed or disabled while it has the focus.
// The browser would otherwise drop the focus, and a user would have to find the place again.

/** The element that has the focus only because another one has lost it. */
let successor = null;

/** Returns `true` if the page has moved the focus to `element`, and the user has not. */
export const hasInheritedFocus = (element) => element === successor;

const isUsable = (element) => element.isConnected && !element.disabled;

/** Describes where `element` is, because it forgets its ancestors when it is removed. */
function placeOf(element) {
  const ancestors = [];
  for (let at = element.parentElement; at; at = at.parentElement) {
    ancestors.push(at);
  }
  return { element, ancestors };
}

/** Returns the element that is closest in meaning to the one that has lost the focus. */
function successorOf({ element, ancestors }) {
  const dialog = document.querySelector("dialog[open]");
  if (dialog) {
    return dialog.querySelector("button:enabled") ?? dialog;
  }
  const main = document.querySelector("main");
  const part = ancestors.find((it) => main.contains(it) && it.textContent.trim()) ?? main;
  const label = element.getAttribute("aria-label");
  const isReplacement = (other) => isUsable(other) && other.getAttribute("aria-label") === label;
  const replacement = label && [...part.querySelectorAll(element.localName)].find(isReplacement);
  return replacement || (part.querySelector("h1") ?? part);
}

function focus(element) {
  if (element.tabIndex < 0 && !element.hasAttribute("tabindex")) {
    element.tabIndex = -1;
  }
  element.focus({ preventScroll: true });
}

export function keepFocus() {
  let place = null;
  const remember = () => {
    const element = document.activeElement;
    successor = element === successor ? successor : null;
    place = element === document.body ? null : placeOf(element);
  };
  addEventListener("focusin", remember);
  // A click on the background gives up the focus on purpose.
  addEventListener("pointerup", remember);
  const restore = () => {
    if (place && !isUsable(place.element)) {
      successor = successorOf(place);
      focus(successor);
      remember();
    }
  };
  const changes = { subtree: true, childList: true, attributeFilter: ["disabled"] };
  new MutationObserver(restore).observe(document.body, changes);
}
