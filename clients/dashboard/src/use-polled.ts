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
 * A hook that polls by calling `load`, and waits `everyMs` after each result. Polling pauses while the
 * browser tab is hidden.
 *
 * Memoize `load`, because a new function restarts the polling. The signal passed to `load` is aborted when
 * its result is no longer needed.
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
        // Hide a `login_required` error, because the page is about to show the login form instead. The error
        // also occurs briefly after users change their own password, until the new session cookie arrives.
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
