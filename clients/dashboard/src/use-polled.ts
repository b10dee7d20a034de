/** A hook that polls while the page is visible, and returns the last answer and the last failure. */
import { JangadaError } from "@jangada/client";
import { useCallback, useEffect, useState } from "preact/hooks";

export interface Polled<Answer> {
  readonly answer: Answer | null;
  readonly failure: string | null;
  /** Asks now. */
  readonly refresh: () => void;
}

/** Resolves when the tab is in sight, or when `signal` aborts. */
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
 * Asks `everyMs` after the last answer, and at once when a hidden tab comes back into sight. `load` has to stay the
 * same from one rendering to the next. Its signal aborts once the answer is no longer wanted.
 */
export function usePolled<Answer>(
  load: (left: AbortSignal) => Promise<Answer>,
  everyMs = 2_000,
): Polled<Answer> {
  const [answer, setAnswer] = useState<Answer | null>(null);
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
        setAnswer(() => now);
        setFailure(null);
      } catch (error) {
        // The login form follows, or the new cookie after a change of the own password.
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
  return { answer, failure, refresh };
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
