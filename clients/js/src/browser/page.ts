/** The browser globals that the client uses. Each may be missing. */

/** The part of the Web Locks API that is used (W3C Web Locks, 3.2). */
export interface Locks {
  request(
    name: string,
    options: { readonly signal?: AbortSignal; readonly steal?: boolean },
    held: () => Promise<void>,
  ): Promise<void>;
}

/** The part of a BroadcastChannel that is used (WHATWG HTML, 9.5). */
export interface Channel {
  postMessage(word: unknown): void;
  close(): void;
}

interface Target {
  addEventListener?(type: string, listener: (event: { readonly type: string }) => void): void;
  removeEventListener?(type: string, listener: (event: { readonly type: string }) => void): void;
}

interface Page extends Target {
  readonly location?: { readonly origin: string; readonly href: string };
  readonly document?: Target & { readonly baseURI: string };
  /** The event that is being dispatched. */
  readonly event?: { readonly type: string };
  readonly performance?: {
    getEntries?(): readonly { readonly name: string; readonly nextHopProtocol?: string }[];
  };
  readonly navigator?: { readonly locks?: Locks };
  reportError?(error: unknown): void;
}

/**
 * The global object, typed with the browser globals that the client uses. Node has no `location` or
 * `document`.
 */
export const page = globalThis as Page;
