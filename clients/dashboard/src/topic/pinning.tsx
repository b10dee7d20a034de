/** The charts that a user has pinned in this browser, and the button that pins one. */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { HOME } from "../api.js";
import { useRunAction } from "../notice.js";
import { PINS_MAX, pinsIn } from "../pins.js";

export interface OwnPins {
  readonly pins: readonly string[];
  /** Resolves with whether they were stored. */
  readonly add: (...pins: readonly string[]) => Promise<boolean>;
  readonly toggle: (pin: string) => void;
}

function stored(key: string): readonly string[] {
  try {
    return pinsIn(JSON.parse(localStorage.getItem(key) ?? "[]"));
  } catch {
    return [];
  }
}

function store(key: string, pins: readonly string[]): void {
  if (pins.length > PINS_MAX) throw new Error(`at most ${PINS_MAX} charts can be pinned; unpin one first`);
  try {
    localStorage.setItem(key, JSON.stringify(pins));
  } catch {
    throw new Error("this browser does not let the page store its pins; allow site data for this address");
  }
  // The browser tells only the other tabs.
  dispatchEvent(new Event("storage"));
}

export function usePins(user: string | null): OwnPins {
  const runAction = useRunAction();
  // A proxy may serve several clusters under one origin.
  const key = `jangada-pins ${HOME.pathname} ${user ?? ""}`;
  const [, setChanges] = useState(0);
  useEffect(() => {
    const count = (): void => setChanges((changes) => changes + 1);
    addEventListener("storage", count);
    return () => removeEventListener("storage", count);
  }, []);
  const pins = stored(key);
  const add: OwnPins["add"] = (...more) =>
    runAction(
      async () => store(key, [...new Set([...pins, ...more])]),
      "pinned to the first screen of Topics",
    );
  const remove = (pin: string): Promise<boolean> =>
    runAction(
      async () =>
        store(
          key,
          pins.filter((other) => other !== pin),
        ),
      "unpinned",
    );
  return { pins, add, toggle: (pin) => void (pins.includes(pin) ? remove(pin) : add(pin)) };
}

export function PinButton({ pin, user }: { readonly pin: string; readonly user: string | null }): VNode {
  const { pins, toggle } = usePins(user);
  const label = pins.includes(pin) ? "Unpin" : "Pin";
  return (
    <button
      type="button"
      class="small"
      aria-label={`${label} ${pin.replace("#", " ")}`}
      onClick={() => toggle(pin)}
    >
      {label}
    </button>
  );
}
