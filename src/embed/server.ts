/**
 * The entry point of `jangada/server`, which runs a node in a worker thread of the calling process. See
 * docs/web/embedding.md.
 */

import { EventEmitter } from "node:events";
import { type AnyTopics, Jangada, type TopicDeclaration } from "jangada";
import { refusalOfNode } from "../base/runtime/node-version.ts";
import { type Broker, BrokerError, type BrokerLogger, type BrokerOptions, type Role } from "./broker.ts";
import { DirectFetch } from "./direct-fetch.ts";
import { log } from "./log.ts";
import { NodeThread, type Ready, threadScript } from "./node-thread.ts";
import { checkedOptions } from "./options.ts";
import { warnOfRestartLoop } from "./restart-loop.ts";
import { makeTemporaryFolder, removeTemporaryFolder } from "./temporary-folder.ts";

export type {
  Authenticate,
  LoginAnswer,
  LoginGrant,
  LoginQuestion,
} from "../services/security/login-question.ts";
export {
  type Broker,
  BrokerError,
  type BrokerEvents,
  type BrokerLogger,
  type BrokerOptions,
  type Role,
} from "./broker.ts";
export type { BrokerSettings } from "./settings.ts";

/**
 * Starts an embedded broker, and resolves when it accepts clients. By default it uses a temporary data
 * directory, serves only its own `client`, and logs nothing. It keeps the process alive until it is closed. If
 * startup fails, it cleans up and rejects with `BrokerError`, or with the abort reason of `signal`.
 */
export async function startBroker<Declared extends TopicDeclaration = AnyTopics>(
  options: BrokerOptions<Declared> = {},
): Promise<Broker<Declared>> {
  const refusal = refusalOfNode(process.versions.node);
  if (refusal !== null) throw new BrokerError("node_too_old", refusal);
  const checked = checkedOptions(options);
  const { settings, logger, signal } = checked;
  const script = threadScript();
  signal?.throwIfAborted();
  warnOfRestartLoop(settings["dataDir"]);
  const isEdge = (options.edgeOf?.toString() ?? "") !== "";
  const folder = isEdge || "dataDir" in settings ? null : await makeTemporaryFolder();
  const tidy = async (): Promise<void> => (folder === null ? undefined : removeTemporaryFolder(folder));
  let thread: NodeThread;
  try {
    thread = new NodeThread(script, {
      ...checked,
      settings: { ...settings, ...(folder && { dataDir: folder }) },
    });
  } catch (error) {
    await tidy();
    throw error;
  }
  const ended = thread.ended.finally(tidy);
  const ready = await readyUnlessAborted(thread, signal);
  if (ready !== null) {
    const dataDir = isEdge ? null : (folder ?? String(settings["dataDir"]));
    return Object.assign(new RunningBroker(thread, ready, ended, logger, options.topics), ready.addresses, {
      dataDir,
    });
  }
  const failure = await ended;
  signal?.throwIfAborted();
  throw failure;
}

async function readyUnlessAborted(
  thread: NodeThread,
  signal: AbortSignal | undefined,
): Promise<Ready | null> {
  const stop = (): void => thread.stop();
  signal?.addEventListener("abort", stop);
  if (signal?.aborted) stop();
  const ready = await thread.ready;
  signal?.removeEventListener("abort", stop);
  return signal?.aborted ? null : ready;
}

class RunningBroker extends EventEmitter {
  readonly client: Jangada;
  readonly #thread: NodeThread;
  /**
   * Resolves once the broker has shut down. The value is the error for `close()` to throw, or `null` after a
   * clean shutdown. It is also `null` if the broker failed before `close()` was called, because the `error`
   * event reports that failure instead.
   */
  readonly #closed: Promise<BrokerError | null>;
  #isCloseAsked = false;

  constructor(
    thread: NodeThread,
    { addresses, secret }: Ready,
    ended: Promise<BrokerError | null>,
    logger: BrokerLogger | undefined,
    topics: TopicDeclaration | undefined,
  ) {
    super();
    const direct = new DirectFetch();
    this.client = new Jangada(addresses.url, { token: secret, fetch: direct.fetch, topics });
    this.#thread = thread;
    this.#closed = ended.then(async (failure) => {
      await this.client.close();
      direct.close();
      const isTold = failure !== null && !this.#isCloseAsked;
      // Emit the broker's `error` and `close` events in a separate microtask. If one of the application's
      // listeners throws, that then becomes an ordinary uncaught exception, instead of making
      // `broker.close()` reject.
      queueMicrotask(() => {
        if (isTold) this.#tell(failure, logger);
        this.emit("close");
      });
      return isTold ? null : failure;
    });
  }

  readonly role = async (): Promise<Role> => {
    const role = await this.#thread.role();
    if (role === null) throw new BrokerError("closed", "the broker is closed");
    return role;
  };

  /**
   * Shuts the broker down. The method is bound, so that it can be passed directly to `afterAll` or
   * `process.once`.
   */
  readonly close = async (): Promise<void> => {
    this.#isCloseAsked = true;
    // Close `broker.client` before stopping the broker. Its subscriptions then end normally, instead of
    // failing because the broker has gone away.
    await this.client.close();
    this.#thread.stop();
    const failure = await this.#closed;
    if (failure !== null) throw failure;
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #tell(error: BrokerError, logger: BrokerLogger | undefined): void {
    const { code, message, cause } = error;
    const facts = { code, ...(cause instanceof Error && { stack: cause.stack }) };
    if (logger !== undefined)
      log(logger, { level: "fatal", facts, text: `the broker has stopped: ${message}` });
    if (this.listenerCount("error") > 0) this.emit("error", error);
    else process.emitWarning(error);
  }
}
