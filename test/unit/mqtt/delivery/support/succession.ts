/** Simulates failovers: when a node crashes, the next one continues from the committed state. */
import { limits } from "../../../../../src/base/limits/limits.ts";
import { PIGGYBACK_MS_MAX } from "../../../../../src/protocols/mqtt/delivery/progress-gatherer.ts";
import { Replicated, TestNode } from "./node.ts";
import { type ConnectOptions, Peer, TestServer } from "./peer.ts";

export class Succession {
  readonly state: Replicated;
  node: TestNode;
  server: TestServer;

  constructor(behaviour?: number) {
    this.state = new Replicated(behaviour);
    this.node = new TestNode(this.state);
    this.server = new TestServer(this.node);
  }

  connect(options: ConnectOptions = {}): Peer {
    return new Peer(this.server, options);
  }

  /** Crashes the node, which loses its uncommitted commands, and starts another. */
  die(): void {
    this.node.die();
    this.node = new TestNode(this.state);
    this.server = new TestServer(this.node);
  }

  /** Advances the clock until the clients' acknowledgements are committed. */
  commitProgress(): void {
    this.state.clock.advance(limits.progressPeriodMs + PIGGYBACK_MS_MAX);
    this.state.clock.advance(0);
  }
}
