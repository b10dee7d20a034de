/**
 * Converts a mosquitto bridge's `topic` lines to bridge mappings, including whether messages are kept or
 * dropped during an outage.
 */
import type { BridgeMapping } from "../../../../clients/js/src/wire.ts";
import { isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import type { ConfLine, Section } from "../conf/line.ts";
import type { Conf } from "../conf/read-conf.ts";

type Way = "out" | "in";

interface Topics {
  readonly mappings: readonly BridgeMapping[];
  readonly cleanSession?: true;
}

/** The parsed fields of a bridge's `topic` line in mosquitto.conf. */
interface Written {
  readonly pattern: string;
  readonly direction: BridgeMapping["direction"];
  readonly qos: string;
  readonly localPrefix: string;
  readonly prefix: string;
}

/** For each direction of a bridge, whether messages are dropped during an outage. */
type Drops = Readonly<Record<Way, boolean>>;

const SHARED_SUBSCRIPTION_PREFIX = /^\$share\/[^/]+\//;

/**
 * Converts a mosquitto bridge's `topic` lines to Jangada's rules for which topics to forward in which
 * direction. Returns `undefined` if none of the lines can be imported.
 */
export function planTopics(conf: Conf, section: Section): Topics | undefined {
  const lines = section.all("topic").flatMap((line) => {
    const written = readLine(line);
    return written === undefined ? [] : [{ line, written }];
  });
  if (lines.length === 0) return undefined;
  const clean = cleanWaysOf(section);
  const queuesQos0 = conf.broker.all("queue_qos0_messages").at(-1)?.isTrue === true;
  const mappings = lines.flatMap(({ line, written }) => {
    const isQos0 = written.qos === "0";
    const drops = { in: clean.in || isQos0, out: clean.out || (isQos0 && !queuesQos0) };
    sayOfLine(line, written, drops);
    return mappingsOf(written, drops, clean.in);
  });
  return { mappings, ...(clean.in && { cleanSession: true }) };
}

/**
 * Returns, for each direction of a mosquitto bridge, whether messages are dropped while it is disconnected.
 * `cleansession` decides that for incoming messages. `local_cleansession` decides it for outgoing ones, and
 * defaults to `cleansession`.
 */
function cleanWaysOf(section: Section): Drops {
  const remote = section.get("cleansession");
  const local = section.get("local_cleansession");
  const drops = { in: remote?.isTrue === true, out: (local ?? remote)?.isTrue === true };
  const fate = (isDropped: boolean): string => (isDropped ? "are dropped" : "wait for the link");
  local?.addVerdict("carried", `during an outage, outgoing messages ${fate(drops.out)}`);
  remote?.addVerdict("carried", `during an outage, ${local ? "incoming " : ""}messages ${fate(drops.in)}`);
  return drops;
}

/**
 * Converts one `topic` line of a mosquitto bridge to Jangada's forwarding rules.
 *
 * `drops` says, for each direction, whether to discard messages while the bridge is disconnected. If the
 * directions differ, each gets its own rule. `isClean` is true if the bridge uses a clean session, and so
 * discards them by default.
 */
function mappingsOf(
  { pattern, direction, localPrefix, prefix }: Written,
  drops: Drops,
  isClean: boolean,
): BridgeMapping[] {
  const ways = direction === "both" && drops.in !== drops.out ? (["out", "in"] as const) : [direction];
  return ways.map((way) => ({
    pattern,
    direction: way,
    ...(localPrefix && { localPrefix }),
    ...(prefix && { prefix }),
    ...(drops[way === "in" ? "in" : "out"] !== isClean && { outage: isClean ? "keep" : "drop" }),
  }));
}

function sayOfLine(
  line: ConfLine,
  { pattern, direction, qos, localPrefix, prefix }: Written,
  drops: Drops,
): void {
  const arrow = { out: "goes out as", in: "comes in from", both: "goes both ways as" }[direction];
  const ways = direction === "both" ? (["out", "in"] as const) : [direction];
  const [dropped, ...more] = ways.filter((way) => drops[way]);
  const which =
    ways.length > 1 && more.length === 0 ? { out: "outgoing ", in: "incoming " }[dropped ?? "out"] : "";
  const outage = dropped
    ? `${which}messages of an outage are dropped`
    : "messages of an outage cross after it";
  line.addVerdict("carried", `${localPrefix}${pattern} ${arrow} ${prefix}${pattern}, and ${outage}`);
  if (qos === "2")
    line.addVerdict(
      "differs",
      "a bridge uses QoS 1, so a message may arrive twice after a broken link; let its readers bear that",
    );
}

/**
 * Parses a mosquitto bridge's line `topic PATTERN [DIRECTION [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]`. Since
 * mosquitto 2.1, a pattern with spaces is quoted. If the line cannot be imported, records the reason on
 * `line` and returns `undefined`.
 */
function readLine(line: ConfLine): Written | undefined {
  const [, quoted, bare = "", tail = ""] = /^(?:"([^"]*)"|(\S+))\s*(.*)$/s.exec(line.value) ?? [];
  const pattern = quoted ?? bare;
  const words = tail.replace(/(^|\s)#.*/s, "").split(/\s+/);
  const [way, qos = "0", localPrefix = "", prefix = ""] = words.map((word) => (word === '""' ? "" : word));
  const direction = (["out", "in", "both"] as const).find((one) => one === (way || "out").toLowerCase());
  const local = localPrefix + pattern;
  const remote = prefix + pattern;
  if (direction === undefined || !/^[012]$/.test(qos || "0"))
    line.addVerdict("failed", "write it as: topic PATTERN out|in|both 0|1|2 LOCAL-PREFIX REMOTE-PREFIX");
  else if (/[+#]/.test(localPrefix + prefix) || !isTopicFilter(local) || !isTopicFilter(remote))
    line.addVerdict(
      "failed",
      "each prefix with the pattern must be a topic filter, and a prefix has no + or #; correct it",
    );
  else {
    const written = withShareAsPrefix({ pattern, direction, qos: qos || "0", localPrefix, prefix });
    if (!(written.localPrefix + written.pattern).startsWith("$")) return written;
    line.addVerdict("dropped", wayAroundDollar(written));
  }
  return undefined;
}

/**
 * Rewrites a mosquitto bridge's shared subscription to the remote broker. For example, `$share/g/a/#` becomes
 * the pattern `a/#` plus the prefix `$share/g/`, which is used only on the remote broker. The prefix must not
 * apply locally, because the messages arrive with plain topics such as `a/b`.
 */
function withShareAsPrefix(written: Written): Written {
  const { pattern, direction, localPrefix, prefix } = written;
  const [sharedPrefix] = SHARED_SUBSCRIPTION_PREFIX.exec(pattern) ?? [];
  if (sharedPrefix === undefined || direction !== "in" || localPrefix + prefix !== "") return written;
  return { ...written, pattern: pattern.slice(sharedPrefix.length), prefix: sharedPrefix };
}

/**
 * Returns advice for a mosquitto bridge's `topic` line whose local topics start with `$`, which Jangada
 * cannot store. The advice is usually to remove the `$`. That is left to the user because it widens access: a
 * permission on `#` does not cover `$a/b`, but does cover `a/b`.
 */
function wayAroundDollar({ pattern, direction, qos, localPrefix, prefix }: Written): string {
  const local = localPrefix + pattern;
  if (direction === "out" && local.startsWith("$SYS/"))
    return "a node does not store its topics under $SYS, so a bridge cannot send them; read the node's figures from /metrics";
  if (SHARED_SUBSCRIPTION_PREFIX.test(local))
    return "a bridge takes no share of the local messages; leave out $share/GROUP/ to send all of them";
  const head = localPrefix === "" ? (/^[^/]*\/?/.exec(pattern)?.[0] ?? "") : "";
  const renamed = (localPrefix + head).replace(/^\$+/, "") || "bridged";
  const rest = pattern.slice(head.length);
  const parts = [
    rest === "" || /\s/.test(rest) ? `"${rest}"` : rest,
    direction,
    qos,
    renamed,
    prefix + head || '""',
  ];
  return `topics under $ cannot be stored here; let the local clients use ${renamed}${rest}, grant it to them, and write the line as: topic ${parts.join(" ")}`;
}
