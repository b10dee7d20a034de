/** Loads the node's TLS certificate and client CAs, and reloads them when their files change. */
import type { X509Certificate } from "node:crypto";
import { type FSWatcher, watch } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import type { SecureContextOptions } from "node:tls";
import { asError } from "../../../common/errors.ts";
import { IdleAwareTimer } from "../../../common/idle-aware-timer.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import { clientAuthorities, ROOT_IN_DOUBT, rootsInDoubt, trustedPems } from "./authorities.ts";
import {
  authoritiesOf,
  type CertificatePair,
  pairOf,
  readPairFiles,
  readTlsFile,
  type TlsFile,
} from "./certificate-files.ts";
import { ClientChains } from "./client-chains.ts";

export interface ServedCertificateOptions {
  readonly tlsCert: string;
  readonly tlsKey: string | null;
  readonly tlsClientCa: string | null;
  readonly clock: Clock;
  readonly logger: Logger;
}

const DAY_MS = 86_400_000;
const WARNING_MS = 14 * DAY_MS;
/**
 * The number of consecutive failed checks of the TLS files before an error is logged. A certificate and its
 * key are replaced one after the other, so a brief mismatch is normal.
 */
const LOOKS_BEFORE_LOG = 3;

/**
 * Detects changes to TLS files by comparing their contents, because file system events miss swapped symlinks
 * and mounted directories.
 */
class Watched<Files extends TlsFile[], Value> {
  readonly #read: () => Promise<Files>;
  readonly #parse: (...files: Files) => Value;
  #taken: Buffer | null = null;
  #failure = { reason: "", looks: 0 };

  constructor(read: () => Promise<Files>, parse: (...files: Files) => Value) {
    this.#read = read;
    this.#parse = parse;
  }

  async first(): Promise<Value> {
    const files = await this.#read();
    this.#taken = contentOf(files);
    return this.#parse(...files);
  }

  /**
   * Rereads the files and, if they have changed, passes the parsed value to `take`, which may throw to reject
   * it. Returns an error message if the files cannot be used, otherwise `null`.
   */
  async look(logger: Logger, take: (value: Value) => void): Promise<string | null> {
    try {
      const files = await this.#read();
      const content = contentOf(files);
      if (!this.#taken?.equals(content)) take(this.#parse(...files));
      this.#taken = content;
      this.#failure.looks = 0;
      return null;
    } catch (error) {
      const reason = asError(error).message;
      this.#failure = { reason, looks: reason === this.#failure.reason ? this.#failure.looks + 1 : 1 };
      if (this.#failure.looks === LOOKS_BEFORE_LOG)
        logger.error({ reason }, "the changed TLS files cannot be used; the old certificate stays");
      return reason;
    }
  }
}

function contentOf(files: readonly TlsFile[]): Buffer {
  return Buffer.concat(files.map(({ bytes }) => bytes));
}

export interface Reloaded {
  /** Whether a new certificate or new client CAs were loaded. */
  readonly changed: boolean;
  /**
   * An error message for each TLS file that could not be used. Its previously loaded contents remain in use.
   */
  readonly failures: readonly string[];
}

export interface ServedCertificate {
  readonly clientChains: ClientChains;
  pair(): CertificatePair;
  /**
   * Returns the options for a TLS context. `ticketKeys` is set only in a worker, which gets it from the main
   * process.
   */
  material(): Pick<SecureContextOptions, "cert" | "key" | "ca" | "ticketKeys">;
  /**
   * Monitors the TLS files for changes and the certificate for expiry, until the returned function is called.
   */
  watch(onChange: () => void): Cancel;
  /** Rereads the TLS files now, after any check in progress has finished. Never rejects. */
  reload(): Promise<Reloaded>;
}

/**
 * Loads the TLS certificate and client CAs, or rejects with `ConfigError`. An expired certificate does not
 * prevent startup, because the cluster may need this node's vote.
 */
export async function loadCertificate(options: ServedCertificateOptions): Promise<ServedCertificate> {
  const { tlsCert, tlsKey, tlsClientCa, clock, logger } = options;
  const pairFiles = new Watched(() => readPairFiles(tlsCert, tlsKey), pairOf);
  const caFile =
    tlsClientCa === null
      ? null
      : new Watched(
          async (): Promise<[TlsFile]> => [await readTlsFile("--tls-client-ca", tlsClientCa)],
          (file) => listedAuthoritiesIn(file, logger),
        );
  let pair = await pairFiles.first();
  // Default to an empty CA list, because Node would otherwise load and trust the public CAs.
  let authorities: X509Certificate[] = [];
  const clientChains = new ClientChains();
  const takeListed = (listed: X509Certificate[]): void => {
    authorities = clientAuthorities(listed);
    clientChains.update({ listed: listed.map(String), learned: [] });
  };
  takeListed((await caFile?.first()) ?? []);
  let ca = trustedPems(authorities, "clientAuth", clock.nowMs());
  const warn = expiryWarner(options);
  let onChange = (): void => {};
  const look = async (): Promise<Reloaded> => {
    const before = { pair, ca };
    const pairFailure = await pairFiles.look(logger, (next) => {
      const problem = dateProblem(next, clock.nowMs());
      if (problem !== null && dateProblem(pair, clock.nowMs()) === null) throw new Error(problem);
      pair = next;
      onChange();
      logger.info(factsOf(pair), "the new TLS certificate is served");
    });
    const listedBefore = clientChains.known.listed.join();
    const caFailure = await caFile?.look(logger, takeListed);
    // Recompute the trusted CAs even if the file is unchanged, since an intermediate may have expired or
    // become valid.
    const trusted = trustedPems(authorities, "clientAuth", clock.nowMs());
    if (trusted.join() !== ca.join() || clientChains.known.listed.join() !== listedBefore) {
      ca = trusted;
      onChange();
      logger.info({ authorities: ca.length }, "the new client CA is used");
    }
    warn(pair);
    const failures = [pairFailure, caFailure].filter((reason) => typeof reason === "string");
    return { changed: pair !== before.pair || ca !== before.ca, failures };
  };
  // Run only one check at a time, so that a hanging file system cannot exhaust the thread pool that writes
  // the Raft log.
  let looking: Promise<Reloaded> | null = null;
  const lookOnce = (): Promise<Reloaded> => {
    looking ??= look().finally(() => {
      looking = null;
    });
    return looking;
  };
  return {
    clientChains,
    pair: () => pair,
    material: () => ({ cert: pair.cert, key: pair.key, ca }),
    watch(listener) {
      onChange = listener;
      warn(pair);
      const paths = [tlsCert, tlsKey, tlsClientCa].filter((path) => path !== null);
      return lookAfterChanges(clock, paths, () => void lookOnce());
    },
    async reload() {
      const earlier = await looking;
      const { changed, failures } = await lookOnce();
      return { changed: changed || (earlier?.changed ?? false), failures };
    },
  };
}

function listedAuthoritiesIn(file: TlsFile, logger: Logger): X509Certificate[] {
  const listed = authoritiesOf(file);
  const trusted = clientAuthorities(listed);
  const above = listed.filter((one) => !trusted.includes(one)).map(({ subject }) => subject);
  if (above.length > 0)
    logger.info(
      { authorities: above },
      "--tls-client-ca lists these authorities together with intermediates of theirs, so only certificates from those intermediates can log in; to accept all certificates under these authorities, remove the intermediates from the file",
    );
  for (const { subject } of rootsInDoubt(listed))
    logger.warn({ authority: subject }, `this root ${ROOT_IN_DOUBT}`);
  return listed;
}

/**
 * Calls `look` whenever the files in `paths` may have changed. After a file system event, it calls `look`
 * several times, `limits.certificateLookMs` apart. Between events, it calls `look` only rarely. If the files
 * cannot be watched, it calls `look` every `limits.certificateLookMs`.
 */
function lookAfterChanges(clock: Clock, paths: readonly string[], look: () => void): Cancel {
  let looks = 0;
  let hasEvents = true;
  const timer = new IdleAwareTimer({
    clock,
    periodMs: limits.certificateLookMs,
    task: () => {
      looks += 1;
      look();
    },
    restMs: () => (hasEvents && looks > LOOKS_BEFORE_LOG ? limits.certificateRestMs : 0),
  });
  const changed = (): void => {
    looks = 0;
    timer.wake();
  };
  const failed = (): void => {
    hasEvents = false;
    timer.wake();
  };
  const watchers: FSWatcher[] = [];
  const follow = (path: string, onlyName?: string): void => {
    const watcher = watch(path, { persistent: false }, (_event, name) => {
      if (onlyName === undefined || name === onlyName) changed();
    });
    watchers.push(watcher.on("error", failed));
  };
  try {
    for (const path of paths) {
      follow(path);
      follow(dirname(path));
      // Also watch every ancestor directory, because any of them may be a symlink that gets swapped.
      for (let at = resolve(dirname(path)); at !== dirname(at); at = dirname(at))
        follow(dirname(at), basename(at));
    }
  } catch {
    failed();
  }
  return () => {
    timer.stop();
    for (const watcher of watchers) watcher.close();
  };
}

function factsOf({ names, expiresAtMs }: CertificatePair): object {
  return { names, expiresAt: new Date(expiresAtMs).toJSON() };
}

function dateProblem({ validFromMs, expiresAtMs }: CertificatePair, nowMs: number): string | null {
  if (expiresAtMs <= nowMs) return "the TLS certificate or its issuer has expired: renew it";
  return validFromMs > nowMs ? "the TLS certificate is not valid yet: check this machine's clock" : null;
}

/**
 * Returns whether the certificate is close enough to expiry for the daily warning. A short-lived certificate
 * is usually renewed with a third of its lifetime left, so its warning starts only in the last quarter.
 */
export function expiresSoon({ validFromMs, expiresAtMs }: CertificatePair, nowMs: number): boolean {
  return expiresAtMs - nowMs < Math.min(WARNING_MS, (expiresAtMs - validFromMs) / 4);
}

function expiryWarner({ clock, logger }: ServedCertificateOptions): (pair: CertificatePair) => void {
  let last = { text: "", atMs: 0 };
  return (pair) => {
    const nowMs = clock.nowMs();
    const isSoon = expiresSoon(pair, nowMs);
    const text = dateProblem(pair, nowMs) ?? (isSoon ? "the TLS certificate expires soon: renew it" : "");
    if (text === last.text && nowMs - last.atMs < DAY_MS) return;
    last = { text, atMs: nowMs };
    if (text !== "") logger.warn(factsOf(pair), text);
  };
}
