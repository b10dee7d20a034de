/** A state machine with the commands that trace tests need, and traces that read it. */
import { traceClient } from "../../../src/services/trace/client-trace.ts";
import type { TraceSource, Verdict } from "../../../src/services/trace/verdict.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { MachineOptions } from "../../../src/state-machine/machine.ts";
import {
  createMessage,
  type OutgoingMessage,
  type StoredMessage,
} from "../../../src/state-machine/message.ts";
import { appended, Driver } from "../state-machine/driver.ts";

/** These tests have no message store, so no events under `$clients/` are found. */
const NO_MESSAGES = {
  startOfHistory: async (_: unknown, { through }: { through: number }) => through,
  retained: () => [],
} as unknown as TraceSource["messages"];

export function brief({ state, reason }: Verdict): string {
  return state === reason ? state : `${state} ${reason}`;
}

export class Stage extends Driver {
  constructor(clusterVersion = NEWEST_CLUSTER_VERSION, options: MachineOptions = {}) {
    super(options);
    this.apply({ kind: "adopt-behaviour", clusterVersion });
  }

  get source(): TraceSource {
    return {
      state: this.machine,
      messages: NO_MESSAGES,
      nowMs: () => this.timeMs,
      completeUntilMs: this.timeMs,
    };
  }

  publish(topic: string, fields: Partial<OutgoingMessage> = {}, sessionNumber = 0): StoredMessage {
    const messages = [createMessage({ payload: Buffer.from("x"), ...fields })];
    const rest = { autoCreate: true, idempotency: null, sessionNumber, receipt: null };
    return appended(this.apply({ kind: "publish", topic, messages, ...rest }))[0]!;
  }

  /** Traces messages to a client, after replacing the state with one that was saved and loaded. */
  trace(clientId: string, ...messages: StoredMessage[]): Promise<string[]> {
    this.reload();
    return Promise.all(
      messages.map(async (message) => brief(await traceClient(this.source, message, clientId))),
    );
  }

  reload(): void {
    const before = this.machine.stateHash();
    this.checkpoint();
    this.restart();
    if (this.machine.stateHash() !== before) throw new Error("the saved state differs");
  }
}
