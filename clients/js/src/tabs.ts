/** The streams that this page shares with the site's other tabs. */
import type { Nodes } from "./nodes.js";
import { type Channel, page } from "./page.js";
import { type ReadFrom, SharedStream, type TabPorts } from "./shared-stream.js";
import type { StreamItem } from "./stream-item.js";
import type { PresenceOptions } from "./stream-options.js";

/** Readers share a stream only under the same `identity`: a token, the user of the cookie, or `null` at open nodes. */
export function streamName(
  nodes: Nodes,
  identity: string | null,
  filters: readonly string[],
  { presence, info, grace }: PresenceOptions = {},
): string {
  // The leading tab's connection holds the presence for all.
  const held = (presence ?? info ?? grace) === undefined ? [] : [presence, info, grace];
  return JSON.stringify(["jangada", nodes.key, identity, [...filters].sort(), ...held]);
}

export class Tabs {
  readonly #ports: TabPorts;
  readonly #streams = new Map<string, SharedStream>();

  constructor(ports: TabPorts) {
    this.#ports = ports;
  }

  /** Like `readFrom`, but shared among all readers of the named stream in all tabs. */
  read(
    name: string,
    readFrom: ReadFrom,
    ...how: Parameters<SharedStream["read"]>
  ): AsyncGenerator<StreamItem, void, void> {
    let stream = this.#streams.get(name);
    if (stream === undefined) {
      stream = new SharedStream(name, this.#ports, readFrom, () => this.#streams.delete(name));
      this.#streams.set(name, stream);
    }
    return stream.read(...how);
  }
}

/**
 * `undefined` outside a browser, without Web Locks (plain HTTP except on localhost), and without
 * BroadcastChannel (site storage is blocked).
 */
export const tabs = ofPage();

export function channel(name: string, receive: (message: unknown) => void): Channel {
  const joined = new BroadcastChannel(name);
  joined.onmessage = ({ data }: { readonly data: unknown }) => receive(data);
  return joined;
}

function ofPage(): Tabs | undefined {
  const locks = page.navigator?.locks;
  if (page.document === undefined || locks === undefined) return undefined;
  try {
    channel("jangada", () => undefined).close();
  } catch {
    return undefined;
  }
  return new Tabs({ locks, channel });
}
