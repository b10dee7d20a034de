/**
 * Runs a real node briefly, and makes one of its disk calls fail. The node starts, accepts publishes, writes a
 * checkpoint and snapshots, compacts its log and stops. After the failure, the node may either continue or stop with an
 * error code. It is then restarted on a healthy disk, and must have every acknowledged message exactly once.
 */

import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { checkStore, type Stored } from "../../../load/campaigns/harness/checker.ts";
import { History } from "../../../load/campaigns/harness/history.ts";
import type { HistoryRecord } from "../../../load/lib/http-client.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig, type ServeConfig } from "../../../src/config/config.ts";
import { type RunningNode, startNode } from "../../../src/node/node.ts";
import { PATIENCE_MS } from "../../support/until.ts";
import { FailingCalls, type Failure } from "./failing-calls.ts";

/** The error codes allowed after a disk failure. */
const HONEST: ReadonlySet<string> = new Set(["disk_failed", "disk_full", "directory_unusable"]);
const TOPICS = ["t/a", "t/b", "t/c"];
/** A round publishes once to each topic. A checkpoint happens between some rounds. */
const ROUNDS = 6;
const ROUND_PAUSE_MS = 110;
const PADDING = ".".repeat(1_495);
const ANSWER_MS = 3_000;

/** Sizes so small that every kind of disk operation happens within a second. */
const SMALL = {
  mqttPort: 0,
  httpPort: 0,
  logSegmentBytes: 16_384,
  messageSegmentBytes: 8_192,
  snapshotLogBytes: 6_000,
  retentionBytes: 1 << 30,
} satisfies Partial<ServeConfig>;

export interface RunOutcome {
  /** The number of calls made before fault injection ended. */
  readonly calls: number;
  /** The name of the call that failed; "" when the run ended before it. */
  readonly failed: string;
  readonly end: "went on" | "stopped itself" | "did not start";
  readonly acknowledged: number;
  readonly violations: readonly string[];
}

class ScriptedRun {
  readonly #config: ServeConfig;
  readonly #history = new History();
  readonly #violations: string[] = [];

  constructor(dataDir: string) {
    this.#config = { ...defaultConfig(), ...SMALL, dataDir };
  }

  async run(at: number, failure: Failure): Promise<RunOutcome> {
    const disk = new FailingCalls(this.#config.dataDir, at, failure);
    const end = await this.#live();
    disk.end();
    await this.#comesBack();
    return {
      calls: disk.calls,
      failed: disk.failed,
      end,
      acknowledged: this.#history.acknowledgedCount,
      violations: this.#violations,
    };
  }

  async #live(): Promise<RunOutcome["end"]> {
    let node: RunningNode;
    try {
      node = await startNode(this.#config, { logger: silentLogger });
    } catch (error) {
      this.#checkHonest("start", error);
      return "did not start";
    }
    let failure: Error | null = null;
    void node.failed.then((error) => {
      failure = error;
    });
    for (let round = 0; round < ROUNDS && failure === null; round += 1) {
      for (const topic of TOPICS) await this.#publish(node, topic, round);
      await wait(ROUND_PAUSE_MS);
    }
    if (failure !== null) this.#checkHonest("run", failure);
    const isStopped = await Promise.race([
      node.stop().then(
        () => true,
        (error: unknown) => {
          this.#checkHonest("stop", error);
          return true;
        },
      ),
      wait(PATIENCE_MS, false, { ref: false }),
    ]);
    if (!isStopped) this.#violations.push(`it does not stop within ${PATIENCE_MS} ms`);
    return failure === null ? "went on" : "stopped itself";
  }

  async #publish(node: RunningNode, topic: string, round: number): Promise<void> {
    const attempt = this.#history.invoke(topic, round, topic);
    try {
      const answer = await fetch(`http://${node.http}/topics/${encodeURIComponent(topic)}/messages`, {
        method: "POST",
        body: attempt.key + PADDING,
        signal: AbortSignal.timeout(ANSWER_MS),
      });
      if (answer.ok) this.#history.ok(attempt);
      await answer.arrayBuffer();
    } catch {
      // Without a response, the message may or may not be stored.
    }
  }

  #checkHonest(when: string, error: unknown): void {
    const code = error instanceof Error && "code" in error ? String(error.code) : "";
    if (!HONEST.has(code)) this.#violations.push(`${when}: it says "${code}": ${String(error)}`);
  }

  /** Restarts the node on a healthy disk and checks its messages. */
  async #comesBack(): Promise<void> {
    let node: RunningNode;
    try {
      node = await startNode(this.#config, { logger: silentLogger });
    } catch (error) {
      this.#violations.push(`it does not start again: ${String(error)}`);
      return;
    }
    try {
      const store = new Map<string, readonly Stored[]>();
      for (const topic of TOPICS) store.set(topic, await this.#stored(node, topic));
      for (const { kind, detail } of checkStore(this.#history, store))
        this.#violations.push(`${kind}: ${detail}`);
    } catch (error) {
      this.#violations.push(`it cannot be read afterwards: ${String(error)}`);
    }
    await node.stop().catch((error: unknown) => {
      this.#violations.push(`it does not stop on a disk that is well: ${String(error)}`);
    });
  }

  async #stored(node: RunningNode, topic: string): Promise<readonly Stored[]> {
    const answer = await fetch(`http://${node.http}/topics/${encodeURIComponent(topic)}/messages?limit=1000`);
    if (answer.status === 404) return [];
    if (!answer.ok) throw new Error(`${topic}: ${answer.status} ${await answer.text()}`);
    const { messages } = (await answer.json()) as { messages: HistoryRecord[] };
    // A payload with damaged padding gets a key that was never published, so the checker reports it as an unexpected message.
    return messages.map(({ id, offset, payload = "" }) => ({
      id,
      offset,
      key: payload.endsWith(PADDING) ? payload.slice(0, -PADDING.length) : `damaged ${payload.slice(0, 8)}`,
    }));
  }
}

/** Does one run in a temporary directory. `at` is the number of the call that fails, from 1, or 0 for none. */
export async function scriptedRun(at: number, failure: Failure): Promise<RunOutcome> {
  await using temporary = await mkdtempDisposable(join(tmpdir(), "jangada-disk-calls-"));
  const dataDir = temporary.path;
  return await new ScriptedRun(dataDir).run(at, failure);
}
