// Keeps one press from acting twice.
//
// An action often puts another control under the pointer or the focus, such as **Continue** in the
// place of **Stop**. The user has not chosen that control.

import { hasInheritedFocus } from "./focus.js";
import { useRef, useState } from "./preact.js";

/** The time within which two presses of a key count as a double click. */
const DOUBLE_PRESS_MS = 500;

/**
 * Drops the second click of a double click, the second of two quick presses of a button with Enter
 * or Space, and the repetitions of a key that is held down.
 */
export function ignoreRepeatedPresses() {
  const drop = (event) => {
    event.preventDefault();
    event.stopPropagation();
  };
  let first = null;
  const onMouse = (event) => {
    if (event.detail === 1 && event.type === "mousedown") {
      first = event.target;
    } else if (event.detail > 1 && (event.target !== first || event.target.closest("button"))) {
      // A double click on one piece of text still selects a word.
      drop(event);
    }
  };
  let pressed = null;
  const onKeyboardClick = (event) => {
    const { target, detail, timeStamp } = event;
    if (detail > 0 || !target.matches("button:focus")) {
      return;
    }
    const isSoon = pressed !== null && timeStamp - pressed.timeStamp < DOUBLE_PRESS_MS;
    if (isSoon && (target === pressed.target || hasInheritedFocus(target))) {
      drop(event);
    } else {
      pressed = { target, timeStamp };
    }
  };
  const onKey = (event) => {
    const isPress = event.key === "Enter" && !event.target.matches("textarea");
    if (event.repeat && (isPress || event.key === "Escape")) {
      drop(event);
    }
  };
  addEventListener("mousedown", onMouse, true);
  addEventListener("click", onMouse, true);
  addEventListener("click", onKeyboardClick, true);
  addEventListener("keydown", onKey, true);
}

/**
 * A hook that returns whether work is in progress, and a function that starts work unless some is.
 * Mark a busy button with `aria-disabled`, because `disabled` would take the focus from it.
 */
export function useBusy() {
  const [isBusy, setBusy] = useState(false);
  const isStarted = useRef(false);
  const runAlone = async (work) => {
    if (isStarted.current) {
      return;
    }
    isStarted.current = true;
    setBusy(true);
    try {
      await work();
    } finally {
      isStarted.current = false;
      setBusy(false);
    }
  };
  return [isBusy, runAlone];
}
