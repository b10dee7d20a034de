/** A hook for the page's login, which may end at any time: by its age, a new password, a block, or in another tab. */
import { type Identity, onLoginChange } from "@jangada/client";
import { useEffect, useState } from "preact/hooks";
import { jangada } from "./api.js";
import { needsLogin } from "./rights.js";
import { messageOf, untilVisible } from "./use-polled.js";

interface State {
  /** `null` until the node has answered. */
  readonly identity: Identity | null;
  readonly failure: string | null;
  /** Why a visitor gets the form. */
  readonly form: "asked" | "ended" | null;
}

export interface Login extends State {
  readonly showsForm: boolean;
  readonly setForm: (form: "asked" | null) => void;
}

const LOOK = "jangada-look-at-login";

/** For a part of the page that was refused: the login may have ended. */
export function lookAtLogin(): void {
  dispatchEvent(new Event(LOOK));
}

function withIdentity(before: State, identity: Identity): State {
  const hadUser = typeof before.identity?.user === "string";
  const form = identity.open || identity.user !== null ? null : hadUser ? "ended" : before.form;
  return { identity, failure: null, form };
}

export function useLogin(everyMs: number): Login {
  const [state, setState] = useState<State>({ identity: null, failure: null, form: null });
  useEffect(() => {
    let asking = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const stop = (): void => {
      asking.abort();
      clearTimeout(timer);
    };
    const look = async (): Promise<void> => {
      // An answer to the earlier cookie must not come after this one.
      stop();
      asking = new AbortController();
      const { signal } = asking;
      try {
        const identity = await jangada.whoAmI({ signal });
        if (!signal.aborted) setState((before) => withIdentity(before, identity));
      } catch (error) {
        if (!signal.aborted) setState((before) => ({ ...before, failure: messageOf(error) }));
      }
      if (!signal.aborted) timer = setTimeout(lookWhenVisible, everyMs);
    };
    const lookWhenVisible = async (): Promise<void> => {
      const { signal } = asking;
      await untilVisible(signal);
      if (!signal.aborted) await look();
    };
    void look();
    addEventListener(LOOK, look);
    const stopListening = onLoginChange(look);
    return () => {
      stop();
      stopListening();
      removeEventListener(LOOK, look);
    };
  }, [everyMs]);
  return {
    ...state,
    showsForm: state.identity !== null && (state.form !== null || needsLogin(state.identity)),
    setForm: (form) => setState((before) => ({ ...before, form })),
  };
}
