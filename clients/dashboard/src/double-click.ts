/**
 * Makes a double click act once. Disabling a button while it waits is not enough: a node answers between the
 * two clicks, and the second can then land on the next row's button, or on a dialog that the first has opened.
 */

/** Whether a click of the current series has started an action or opened a dialog. */
let hasActed = false;

/** Makes the page ignore the further clicks of the current double click. */
export function noteAction(): void {
  hasActed = true;
}

/**
 * Starts to ignore those clicks, and returns a function that stops it. Buttons that only navigate, such as a
 * chart's arrows, still take every click.
 */
export function ignoreRepeatedClicks(): () => void {
  let first = new DOMRect();
  const filter = (click: MouseEvent): void => {
    const { detail, clientX: x, clientY: y, target } = click;
    // A touch screen also counts a quick tap on a neighbouring button as the second of a series.
    const isSamePlace = x >= first.left && x <= first.right && y >= first.top && y <= first.bottom;
    if (detail > 1 && hasActed && isSamePlace) {
      click.preventDefault();
      click.stopPropagation();
      return;
    }
    hasActed = false;
    if (target instanceof Element) first = (target.closest("button") ?? target).getBoundingClientRect();
  };
  // An edit between two quick taps, such as a paste, makes the second one a new action.
  const reset = (): void => {
    hasActed = false;
  };
  const over = new AbortController();
  addEventListener("click", filter, { capture: true, signal: over.signal });
  addEventListener("input", reset, { capture: true, signal: over.signal });
  return () => over.abort();
}
