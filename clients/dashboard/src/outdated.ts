/**
 * Tracks which parts of the page can no longer be refreshed. Each polling hook reports here, so that the root
 * component can dim any view, and no view has to.
 */
import { JangadaError } from "@jangada/client";
import { useLayoutEffect, useState } from "preact/hooks";

/** The reason of each hook whose last request was not answered. */
const reasons = new Map<object, string>();
const changes = new EventTarget();

/**
 * Returns whether an error is the node's answer to a read, such as that the thing is gone or may not be read.
 * Any other error leaves open what is true now.
 */
export function isAnswer(error: unknown): boolean {
  const status = error instanceof JangadaError ? (error.status ?? 0) : 0;
  return status >= 400 && status < 500 && status !== 408 && status !== 429;
}

/** Marks the page as outdated for as long as the calling component is mounted and gives a `reason`. */
export function useMarkOutdated(reason: string | null): void {
  useLayoutEffect(() => {
    if (reason === null) return undefined;
    const key = {};
    reasons.set(key, reason);
    changes.dispatchEvent(new Event("change"));
    return () => {
      reasons.delete(key);
      changes.dispatchEvent(new Event("change"));
    };
  }, [reason]);
}

/** Returns why the page is outdated, or `null` if it is not. */
export function useOutdated(): string | null {
  const [reason, setReason] = useState<string | null>(null);
  useLayoutEffect(() => {
    const look = (): void => setReason([...reasons.values()][0] ?? null);
    look();
    changes.addEventListener("change", look);
    return () => changes.removeEventListener("change", look);
  }, []);
  return reason;
}
