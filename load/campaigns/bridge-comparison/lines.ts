/** The bridge configurations under test. Each bridges the topics under `out/`, `in/` and `both/`, but not those under `none/`. */

export type End = "near" | "far";
export const ENDS = ["near", "far"] as const;

export const PROTOCOLS = { "3.1.1": "mqttv311", "5.0": "mqttv50" } as const;
export type Protocol = keyof typeof PROTOCOLS;

export interface LineSet {
  readonly lines: readonly string[];
  /** The topic prefix at each end of the bridge. */
  readonly prefixes?: Readonly<Record<End, string>>;
  /** The ends of the bridge whose messages this configuration drops during an outage. */
  readonly drops?: readonly End[];
  /** mosquitto does not store the outgoing queue of a bridge with `cleansession true`. */
  readonly restartLosesQueue?: true;
}

const QUIET = "notifications false";
const topics = (tail: string): string[] =>
  ["out", "in", "both"].map((way) => `topic ${way}/# ${way} ${tail}`);

export const NOTICES = /^(link|\$SYS\/broker\/connection\/site\/state)$/;

export const LINE_SETS = {
  kept: { lines: [...topics("1"), QUIET] },
  prefixes: { lines: [...topics("1 here/ site/7/"), QUIET], prefixes: { near: "here/", far: "site/7/" } },
  "qos-0": { lines: [...topics("0"), QUIET], drops: ENDS },
  clean: { lines: [...topics("1"), "cleansession true", QUIET], drops: ENDS, restartLosesQueue: true },
  "clean-here": { lines: [...topics("1"), "local_cleansession true", QUIET], drops: ["near"] },
  "clean-there": {
    lines: [...topics("1"), "cleansession true", "local_cleansession false", QUIET],
    drops: ["far"],
    restartLosesQueue: true,
  },
  "no-retain": { lines: [...topics("1"), "bridge_outgoing_retain false", QUIET] },
  notifications: { lines: topics("1") },
  "notification-topic": { lines: [...topics("1"), "notification_topic link"] },
  "notifications-here": {
    lines: [...topics("1"), "notification_topic link", "notifications_local_only true"],
  },
} as const satisfies Record<string, LineSet>;

export type SetName = keyof typeof LINE_SETS;

/** Returns the topic for an end's marker messages ("fences"). A marker's arrival shows that the earlier messages have crossed the bridge. */
export const fenceOf = (end: End): string => `fence/${end}`;

export function bridgeLines({ lines }: LineSet, protocol: Protocol, port: number): string[] {
  return [
    "connection hub",
    `address 127.0.0.1:${port}`,
    "remote_clientid site",
    `bridge_protocol_version ${PROTOCOLS[protocol]}`,
    "restart_timeout 1",
    `topic ${fenceOf("near")} out 1`,
    `topic ${fenceOf("far")} in 1`,
    ...lines,
  ];
}
