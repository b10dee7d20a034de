import * as z from "zod";
import type { RaftNode } from "../../../cluster/node.ts";
import { DAY_MS } from "../../../common/units.ts";
import { FatalError } from "../../base/errors.ts";
import { AUTOMATIC } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import {
  RETENTION_KEYS,
  type RetentionKey,
  type RetentionSettings,
  type ServeConfig,
} from "../../config/serve-config.ts";
import { SETTINGS } from "../../config/settings.ts";
import { retentionSettingsShape, type SharedRetentionSettings } from "../../replica/cluster-control.ts";
import type { DataDirectory } from "../../replica/directory/data-directory.ts";
import { NodeQuery, responsesOf } from "../../replica/peers/node-query.ts";
import { peerLinks } from "../../replica/peers/peer-links.ts";
import type { OverviewProblem } from "../overview/base/report.ts";
import type { MemberService } from "../service.ts";
import { formatAge, formatSize } from "./rule-advice.ts";
import type { SizeLimit } from "./size-limit.ts";

export interface MemberSettingsOptions {
  readonly nodeId: string;
  readonly config: Pick<ServeConfig, RetentionKey | "explicitRetention" | "configuredNodeId"> &
    Partial<Pick<ServeConfig, "recordPublishers">>;
  readonly directory: Pick<DataDirectory, "inheritedRetention" | "ticket" | "keepTicket">;
  readonly resolve: SizeLimit["resolve"];
  readonly raft: RaftNode;
  readonly clock: Clock;
  readonly logger: Logger;
}

const CALL = "retention-settings";
/**
 * Before sending a snapshot, the leader asks its peers for their retention settings, in case one keeps more
 * messages and should send it instead. This is the timeout for that question. It is short enough that the
 * follower does not give up waiting for the snapshot.
 */
const SNAPSHOT_CHECK_TIMEOUT_MS = 500;
const INHERIT_ATTEMPTS_MAX = 10;
const COMPARISON_PERIOD_MS = 30_000;
const REMEDY =
  "Give all members the same retention settings, or set a rule with `jangada retention set`, which applies on all of them.";
const RECORDING_REMEDY = "Give all members the same setting, and restart those that you change.";
/** What members compare. */
const comparedShape = retentionSettingsShape.extend({ recordPublishers: z.boolean() });

const SIZE_KEYS = ["retentionBytes", "sessionBacklogBytes"] as const;
/** The defaults up to release 1.3.0, whose join tickets do not tell them from explicit settings. */
const FORMER_DEFAULTS: RetentionSettings = {
  retentionAgeMs: DAY_MS,
  retentionBytes: 1024 ** 3,
  sessionBacklogBytes: 1024 ** 3,
};

interface Difference {
  /** A sentence that lists every member's value. */
  readonly cause: string;
  readonly remedy: string;
}

export class MemberSettings implements MemberService {
  readonly #options: MemberSettingsOptions;
  readonly #query;
  /** The settings that differ between members, by their flags, such as `--retention-age`. */
  #differences = new Map<string, Difference>();
  #cancel: Cancel = () => undefined;

  constructor(options: MemberSettingsOptions) {
    this.#options = options;
    this.#query = new NodeQuery(
      peerLinks(options),
      { name: CALL, question: z.object({}), answer: comparedShape },
      async () => ({
        ...this.shared(),
        recordPublishers: options.config.recordPublishers ?? true,
      }),
    );
  }

  /** Asks another member for its retention settings. Resolves to `null` if it does not respond quickly. */
  ofPeer(node: string): Promise<SharedRetentionSettings | null> {
    return peerLinks(this.#options, SNAPSHOT_CHECK_TIMEOUT_MS)
      .ask(node, CALL, {})
      .then((response) => retentionSettingsShape.parse(response))
      .catch(() => null);
  }

  /**
   * Returns the effective retention settings. They change only when the node joins its cluster, before it has
   * removed any messages.
   */
  current(): RetentionSettings {
    const { config, directory } = this.#options;
    const inherited = directory.inheritedRetention?.();
    const value = (key: RetentionKey): number =>
      inherited === undefined || config.explicitRetention?.includes(key)
        ? config[key]
        : inheritedValue(inherited, key);
    return {
      retentionAgeMs: value("retentionAgeMs"),
      retentionBytes: value("retentionBytes"),
      sessionBacklogBytes: value("sessionBacklogBytes"),
    };
  }

  /** Returns the effective settings in the form in which other members get them. */
  shared(): SharedRetentionSettings {
    const current = this.current();
    const sizes = this.#options.resolve({
      bytes: current.retentionBytes,
      heldBytes: current.sessionBacklogBytes,
    });
    return {
      retentionAgeMs: current.retentionAgeMs,
      retentionBytes: sizes.bytes,
      sessionBacklogBytes: sizes.heldBytes,
      automatic: SIZE_KEYS.filter((key) => current[key] === AUTOMATIC),
    };
  }

  async start(): Promise<void> {
    const { config, clock, logger } = this.#options;
    if (config.configuredNodeId !== undefined) await this.#inheritAgain();
    const current = this.current();
    if (RETENTION_KEYS.some((key) => current[key] !== config[key]))
      logger.info(current, "this node uses the retention settings that its cluster had when it joined");
    this.#cancel = clock.every(COMPARISON_PERIOD_MS, () => void this.#compare());
    void this.#compare();
  }

  stop(): void {
    this.#cancel();
  }

  /**
   * Returns a warning for each setting that differs between members. All members see the same
   * differences, so only the member that serves GET /overview reports them.
   */
  overview(): { readonly problems: OverviewProblem[] } {
    const common = { kind: "settings_differ", severity: "warning", node: null } as const;
    return {
      problems: Array.from(this.#differences, ([subject, difference]) => ({
        ...common,
        subject,
        ...difference,
        topics: [],
      })),
    };
  }

  /**
   * Fetches the cluster's settings for a member that has replaced itself, because those inherited with
   * `--join` were on the lost disk. Throws `join_failed` if no member responds: with the defaults, the
   * node could delete the history that it has just received.
   */
  async #inheritAgain(): Promise<void> {
    const { directory, raft } = this.#options;
    const { ticket } = directory;
    if (ticket === null || ticket.retention !== undefined) return;
    for (let attempt = 0; attempt < INHERIT_ATTEMPTS_MAX; attempt += 1) {
      const { leaderId, voters } = raft.status();
      const candidates = new Set([leaderId, ...voters, ...ticket.members.map(({ id }) => id)]);
      for (const node of candidates) {
        const retention = node === "" || node === this.#options.nodeId ? null : await this.ofPeer(node);
        if (retention !== null) return directory.keepTicket({ ...ticket, retention });
      }
    }
    throw new FatalError(
      "join_failed",
      "no member has sent its retention settings: start this node again when another member is reachable",
    );
  }

  async #compare(): Promise<void> {
    const members = responsesOf(await this.#query.atAll({}));
    const differences = new Map<string, Difference>();
    for (const key of RETENTION_KEYS) {
      const settingOf = (member: SharedRetentionSettings): number =>
        member.automatic?.includes(key) ? AUTOMATIC : member[key];
      if (new Set(members.map(settingOf)).size <= 1) continue;
      const flag = `--${SETTINGS[key].name}`;
      const format = key === "retentionAgeMs" ? formatAge : formatSize;
      const values = members.map((it) => `${format(settingOf(it))} on node ${it.node}`).join(", ");
      const cause = `The members keep different histories, because ${flag} is ${values}.`;
      differences.set(flag, { cause, remedy: REMEDY });
    }
    const nodesWith = (value: boolean): string =>
      members
        .flatMap(({ node, recordPublishers }) => (recordPublishers === value ? `node ${node}` : []))
        .join(", ");
    if (nodesWith(true) !== "" && nodesWith(false) !== "") {
      const flag = `--${SETTINGS.recordPublishers.name}`;
      const cause = `Whether messages get a publisher depends on which member leads, because ${flag} is on at ${nodesWith(true)} and off at ${nodesWith(false)}.`;
      differences.set(flag, { cause, remedy: RECORDING_REMEDY });
    }
    for (const [flag, { cause, remedy }] of differences)
      if (!this.#differences.has(flag)) this.#options.logger.warn({ setting: flag }, `${cause} ${remedy}`);
    this.#differences = differences;
  }
}

/** Returns the setting that a member takes from its join ticket. An inherited default stays a default. */
function inheritedValue(inherited: SharedRetentionSettings, key: RetentionKey): number {
  const isDefault = inherited.automatic?.includes(key) ?? inherited[key] === FORMER_DEFAULTS[key];
  return isDefault ? SETTINGS[key].defaultValue : inherited[key];
}
