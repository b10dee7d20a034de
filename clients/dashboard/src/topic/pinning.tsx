/**
 * Loads and stores the user's pinned charts, and provides the Pin button. Pins are stored on the node, except
 * for an anonymous visitor's, which stay in the browser.
 */
import type { Identity } from "@jangada/client";
import { type ComponentChildren, createContext, type VNode } from "preact";
import { useCallback, useContext, useState } from "preact/hooks";
import type * as Api from "../../../js/src/wire.ts";
import { HOME, read, request } from "../api.ts";
import { useRunAction } from "../notice.tsx";
import { PINS_MAX, parsePin, pinOf, pinsIn } from "../pins.ts";
import { failureOf, usePolled } from "../use-polled.ts";
import { serialQueue } from "./requests.ts";

export interface OwnPins {
  /** The user's pinned charts, or `null` until they have loaded. */
  readonly pins: readonly string[] | null;
  /**
   * Adds charts to the user's home page. Each string describes one chart. Resolves with false if saving
   * failed.
   */
  readonly add: (...pins: readonly string[]) => Promise<boolean>;
  readonly remove: (pin: string) => Promise<boolean>;
  /** Replaces a pinned chart in its place, or pins `edited` if it has been unpinned. Rejects if saving fails. */
  readonly replace: (pin: string, edited: string) => Promise<void>;
}

const POLL_INTERVAL_MS = 5_000;
/**
 * Serializes reads and writes of the pinned charts, so that a stale poll result cannot overwrite a change.
 */
const inTurn = serialQueue();
const PinsContext = createContext<OwnPins | null>(null);

/**
 * The `localStorage` key of a visitor's pinned charts. It includes the base path, because a proxy may
 * serve several clusters on one origin.
 */
const STORAGE_KEY = `jangada-pins ${HOME.pathname} `;
const isVisitor = ({ open, user }: Identity): boolean => !open && user === null;

function pinsOfBrowser(): readonly string[] {
  try {
    return pinsIn(JSON.parse(localStorage.getItem(STORAGE_KEY) ?? "[]"));
  } catch {
    return [];
  }
}

async function load(identity: Identity): Promise<readonly string[]> {
  return isVisitor(identity) ? pinsOfBrowser() : pinsIn((await read<Api.Pins>("pins")).pins ?? []);
}

/** A `catch` handler for a user who may not have pins. If the node does not answer, the pins remain unknown. */
function noneIfRefused(error: unknown): readonly string[] {
  if (failureOf(error)?.isAnswer) return [];
  throw error;
}

async function store(identity: Identity, pins: readonly string[]): Promise<void> {
  if (pins.length > PINS_MAX) throw new Error(`at most ${PINS_MAX} charts can be pinned; unpin one first`);
  if (!isVisitor(identity)) return void (await request("PUT", "pins", { pins }));
  try {
    localStorage.setItem(STORAGE_KEY, JSON.stringify(pins));
  } catch {
    throw new Error("this browser does not let the page store its pins; allow site data for this address");
  }
}

export function Pins({
  identity,
  children,
}: {
  readonly identity: Identity;
  readonly children: ComponentChildren;
}): VNode {
  const runAction = useRunAction();
  const [pins, setPins] = useState<OwnPins["pins"]>(null);
  const show = (now: readonly string[]): void =>
    setPins((before) => (String(before) === String(now) && before) || now);
  const look = useCallback(
    () => inTurn(async () => show(await load(identity).catch(noneIfRefused))),
    [identity.user, identity.open],
  );
  usePolled(look, POLL_INTERVAL_MS);
  // Returns a task that applies `edit` to the user's list of pinned charts. The task reloads the list first,
  // so that it does not overwrite changes that the user made in another browser.
  const change = (edit: (before: readonly string[]) => readonly string[]) => (): Promise<void> =>
    inTurn(async () => {
      const after = edit(await load(identity));
      await store(identity, after);
      show(after);
    });
  const own: OwnPins = {
    pins,
    add: (...more) =>
      runAction(
        change((before) => [...new Set([...before, ...more])]),
        "pinned to the home page",
      ),
    remove: (pin) =>
      runAction(
        change((before) => before.filter((other) => other !== pin)),
        "unpinned",
      ),
    replace: (pin, edited) =>
      change((before) => [
        ...new Set([...before.map((other) => (other === pin ? edited : other)), edited]),
      ])(),
  };
  return <PinsContext.Provider value={own}>{children}</PinsContext.Provider>;
}

export const usePins = (): OwnPins | null => useContext(PinsContext);

export function PinButton({ pin }: { readonly pin: string }): VNode | null {
  const own = usePins();
  if (own === null) return null;
  const isPinned = own.pins?.includes(pin) === true;
  const { topic, field } = parsePin(pin);
  const label = isPinned ? "Unpin" : "Pin";
  return (
    <button
      type="button"
      class="small"
      aria-label={`${label} ${pinOf(topic, field).replace("#", " ")}`}
      onClick={() => (isPinned ? own.remove(pin) : own.add(pin))}
    >
      {label}
    </button>
  );
}
