/** Runs a loop for as long as a component is mounted with the same arguments, and renders its results. */
import { useCallback, useEffect, useReducer, useRef, useState } from "react";
import type { JangadaError } from "../base/errors.ts";
import { presenceFields } from "../streams/stream-options.ts";
import type { Subscribed } from "../subscribing/stream-target.ts";
import { onLoginChange } from "../tabs/login-changes.ts";
import type { ReachOptions } from "../watching/reaching.ts";
import { type Arguments, HookRun, type LiveStatus, type Loop, type LoopState } from "./hook-run.ts";

export interface Live {
  readonly status: LiveStatus;
  readonly error: JangadaError | undefined;
  /** Starts the hook again, for example after an error that a new grant or token has removed. */
  readonly retry: () => void;
}

export interface Reaching {
  /**
   * Works like `reached` of a watch, and resolves once the component has rendered the values that include the write. It
   * also resolves when the component unmounts.
   */
  readonly reached: (id: string | null, options?: ReachOptions) => Promise<void>;
}

export function useLoop<Item, Data>(
  client: object,
  filters: Subscribed | null,
  options: Arguments["options"],
  loop: Loop<Item, Data>,
): Live & Reaching & { readonly data: Data } {
  const [restarts, retry] = useReducer((count: number) => count + 1, 0);
  // The next user must not see the previous one's data, and may be allowed what that one was not.
  useEffect(() => onLoginChange(retry), []);
  const { presence, info } = presenceFields(options);
  // Only a watch can go on with its data when `info` changes, because a subscription would miss messages.
  const parts = {
    ...options,
    client: undefined,
    schema: !!options.schema,
    info: loop.isWatch ? undefined : info,
  };
  const key = JSON.stringify([restarts, filters, parts]);
  const newest = useRef<Arguments>({ filters, options });
  const running = useRef<HookRun<Item, Data>>(undefined);
  const announced = useRef({ presence, info });
  const [shown, show] = useState<{ client: object; key: string; state: LoopState<Data> }>();
  useEffect(() => {
    newest.current = { filters, options };
    running.current?.onRendered(shown?.state);
  });
  // `key` stands for the filters and options, which are new objects at each render.
  useEffect(() => {
    if (filters === null) return;
    const run = new HookRun(loop, filters, newest, (state) => show({ client, key, state }));
    running.current = run;
    return () => {
      running.current = undefined;
      run.stop();
      show(undefined);
    };
  }, [client, key]);
  useEffect(() => {
    const before = announced.current;
    announced.current = { presence, info };
    running.current?.open(presence === before.presence && info !== before.info);
  }, [client, key, info]);
  const reached = useCallback<Reaching["reached"]>(async (id, own = {}) => {
    // A child's effect runs before those of its parent, which start the loop.
    await Promise.resolve();
    // The wait goes on in the next loop if the hook starts again.
    while ((await running.current?.reached(id, own)) === false);
  }, []);
  // The data of earlier filters must not be shown, not even for the render before the effect.
  if (shown?.client === client && shown.key === key) return { ...shown.state, retry, reached };
  return {
    data: loop.initial,
    status: filters === null ? "idle" : "loading",
    error: undefined,
    retry,
    reached,
  };
}
