/** A hook that polls while the page is visible, and returns the latest result and error. */
import { JangadaError } from "@jangada/client";
import { useCallback, useEffect, useState } from "preact/hooks";

export interface Polled<Result> {
  readonly result: Result | null;
  readonly failure: string | null;
  /** Polls again immediately. */
  readonly refresh: () => void;
}

/** Resolves when the browser tab is visible, or when `signal` aborts. */
export async function untilVisible(signal: AbortSignal): Promise<void> {
  while (document.hidden && !signal.aborted) {
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        document.removeEventListener("visibilitychange", wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      document.addEventListener("visibilitychange", wake);
      signal.addEventListener("abort", wake);
    });
  }
}

/**
 * Calls `load` repeatedly, waiting `everyMs` after each result. A poll that is due while the browser tab is
 * hidden runs as soon as it is visible again. `load` must be stable across renders, and its signal aborts
 * when the result is no longer needed.
 */
export function usePolled<Result>(
  load: (left: AbortSignal) => Promise<Result>,
  everyMs = 2_000,
): Polled<Result> {
  const [result, setResult] = useState<Result | null>(null);
  const [failure, setFailure] = useState<string | null>(null);
  const [asked, setAsked] = useState(0);
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const over = new AbortController();
    const look = async (): Promise<void> => {
      await untilVisible(over.signal);
      if (over.signal.aborted) return;
      try {
        const now = await load(over.signal);
        if (over.signal.aborted) return;
        setResult(() => now);
        setFailure(null);
      } catch (error) {
        // Do not show `login_required` as an error. Either the login form is about to appear, or the user has
        // changed their own password and is about to get a new cookie.
        const isLoggedOut = error instanceof JangadaError && error.code === "login_required";
        if (!over.signal.aborted && !isLoggedOut) setFailure(messageOf(error));
      }
      if (!over.signal.aborted) timer = setTimeout(look, everyMs);
    };
    void look();
    return () => {
      over.abort();
      clearTimeout(timer);
    };
  }, [load, everyMs, asked]);
  const refresh = useCallback(() => setAsked((count) => count + 1), []);
  return { result, failure, refresh };
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
