/** A hook that polls while the page is visible, and returns the last answer and the last failure. */
import { JangadaError } from "@jangada/client";
import { useCallback, useEffect, useState } from "preact/hooks";

export interface Polled<Answer> {
  readonly answer: Answer | null;
  readonly failure: string | null;
  /** Asks now. */
  readonly refresh: () => void;
}

/** `load` has to stay the same from one rendering to the next. */
export function usePolled<Answer>(load: () => Promise<Answer>, everyMs = 2_000): Polled<Answer> {
  const [answer, setAnswer] = useState<Answer | null>(null);
  const [failure, setFailure] = useState<string | null>(null);
  const [asked, setAsked] = useState(0);
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    let isOver = asked < 0;
    const look = async (): Promise<void> => {
      if (!document.hidden) {
        try {
          const now = await load();
          if (isOver) return;
          setAnswer(() => now);
          setFailure(null);
        } catch (error) {
          // The login form follows, or the new cookie after a change of the own password.
          const isLoggedOut = error instanceof JangadaError && error.code === "login_required";
          if (!isOver && !isLoggedOut) setFailure(messageOf(error));
        }
      }
      if (!isOver) timer = setTimeout(look, everyMs);
    };
    void look();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [load, everyMs, asked]);
  const refresh = useCallback(() => setAsked((count) => count + 1), []);
  return { answer, failure, refresh };
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
