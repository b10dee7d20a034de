/**
 * A hook that tracks who is logged in. The user can be logged out at any time: by expiry, a password change,
 * being blocked, or logging out in another tab.
 */
import { type Identity, onLoginChange } from "@jangada/client";
import { useEffect, useState } from "preact/hooks";
import { jangada } from "./api.ts";
import { needsLogin } from "./permissions.ts";
import { messageOf, untilVisible } from "./use-polled.ts";

interface State {
  /** The current user and their permissions, or `null` until the first response arrives. */
  readonly identity: Identity | null;
  readonly failure: string | null;
  /**
   * The reason to show the login form: the user asked for it, or was logged out. `null` if neither applies.
   */
  readonly form: "asked" | "ended" | null;
}

export interface AuthenticationState extends State {
  readonly showsForm: boolean;
  readonly setForm: (form: "asked" | null) => void;
}

const REFRESH_EVENT = "jangada-look-at-login";

/**
 * Reloads the current user's identity immediately. Call it when the user may have been logged out, such as
 * after a 401 or 403 response.
 */
export function refreshIdentity(): void {
  dispatchEvent(new Event(REFRESH_EVENT));
}

function withIdentity(before: State, identity: Identity): State {
  const hadUser = typeof before.identity?.user === "string";
  const form = identity.open || identity.user !== null ? null : hadUser ? "ended" : before.form;
  return { identity, failure: null, form };
}

export function useAuthentication(everyMs: number): AuthenticationState {
  const [state, setState] = useState<State>({ identity: null, failure: null, form: null });
  useEffect(() => {
    let asking = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const stop = (): void => {
      asking.abort();
      clearTimeout(timer);
    };
    const look = async (): Promise<void> => {
      // Abort the previous request, so that a late response for an old cookie cannot overwrite the new
      // identity.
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
    addEventListener(REFRESH_EVENT, look);
    const stopListening = onLoginChange(look);
    return () => {
      stop();
      stopListening();
      removeEventListener(REFRESH_EVENT, look);
    };
  }, [everyMs]);
  return {
    ...state,
    showsForm: state.identity !== null && (state.form !== null || needsLogin(state.identity)),
    setForm: (form) => setState((before) => ({ ...before, form })),
  };
}
