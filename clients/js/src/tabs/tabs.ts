/**
 * Tracks the subscriptions for which this browser tab shares an SSE connection with the site's other tabs.
 */

import type { StreamItem } from "../streams/stream-item.ts";
import { type ReadFrom, SharedStream } from "./shared-stream.ts";
import type { TabPorts } from "./tab-ports.ts";

export class Tabs {
  readonly #ports: TabPorts;
  readonly #streams = new Map<string, SharedStream>();

  constructor(ports: TabPorts) {
    this.#ports = ports;
  }

  /**
   * Yields the events of the subscription called `name`. All browser tabs that use this name share one SSE
   * connection. `readFrom` is called if this tab has to connect to a node itself.
   */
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
