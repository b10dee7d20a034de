/**
 * Validates settings that conflict with or depend on each other. Each error message says how to fix the
 * problem.
 */

import { formatExactBytes } from "../../common/units.ts";
import { ConfigError } from "../base/errors.ts";
import { ACKED_NEEDS_SINGLE_NODE } from "./durability.ts";
import { isLoopback } from "./hosts.ts";
import { isLoopbackPeer, isWildcardAddress, peerSettings } from "./peer-address.ts";
import type { ServeConfig, SettingKey } from "./serve-config.ts";
import { SETTINGS } from "./settings.ts";

/** Returns where a setting was given, such as `flag --mqtt-port`, or `undefined` if it was not given. */
export type PlaceOf = (key: SettingKey) => string | undefined;

/**
 * A helper for validating the configuration. Its errors name the flag, variable or file that gave the
 * setting.
 */
class Checker {
  readonly config: ServeConfig;
  readonly #placeOf: PlaceOf;

  constructor(config: ServeConfig, placeOf: PlaceOf) {
    this.config = config;
    this.#placeOf = placeOf;
  }

  isGiven(key: SettingKey): boolean {
    return this.#placeOf(key) !== undefined;
  }

  place(key: SettingKey): string {
    return this.#placeOf(key) ?? `setting ${SETTINGS[key].name} (its default)`;
  }

  refuse(isWrong: boolean, key: SettingKey, reason: string): void {
    if (isWrong) throw new ConfigError(`${this.place(key)}: ${reason}`);
  }
}

/** Validates the settings against each other, and throws a one-line `ConfigError` for the first conflict. */
export function checkTogether(config: ServeConfig, placeOf: PlaceOf): void {
  const checker = new Checker(config, placeOf);
  checkListeners(checker);
  checkTls(checker);
  checkLoginService(checker);
  checkSizes(checker);
  checkEdge(checker);
  checkMembership(checker);
  checkPeers(checker);
}

const PORTS = [
  ["mqttPort", "MQTT"],
  ["httpPort", "HTTP"],
  ["mqttsPort", "MQTTS"],
  ["httpsPort", "HTTPS"],
] as const;

function openPorts({ tlsCert }: ServeConfig): readonly (typeof PORTS)[number][] {
  return tlsCert === null ? PORTS.slice(0, 2) : PORTS;
}

function checkListeners(checker: Checker): void {
  const { config } = checker;
  const ports = openPorts(config);
  for (const [index, [key]] of ports.entries()) {
    for (const [other, name] of ports.slice(0, index)) {
      const isTaken = config[key] !== 0 && config[key] === config[other];
      checker.refuse(isTaken, key, `${config[key]} is the ${name} port too (${checker.place(other)})`);
    }
  }
}

function checkTls(checker: Checker): void {
  const { tlsCert, mqttAdvertise, mqttPort, mqttsPort } = checker.config;
  for (const key of ["tlsKey", "tlsClientCa", "mqttsPort", "httpsPort"] as const) {
    // Check whether this setting really asks for TLS, and so requires `--tls-cert`. Its default value, 0 and
    // "off" do not. A node without TLS can thus use a configuration file that lists every setting with its
    // default.
    const isAsked = ![SETTINGS[key].defaultValue, 0, "off"].includes(checker.config[key]);
    checker.refuse(tlsCert === null && isAsked, key, "needs --tls-cert; `jangada certs init` makes one");
  }
  checker.refuse(
    tlsCert !== null && mqttAdvertise?.endsWith(`:${mqttPort}`) === true,
    "mqttAdvertise",
    `${mqttPort} is the plain port, which --tls-cert keeps on loopback; name the TLS port (${mqttsPort})`,
  );
}

function checkLoginService(checker: Checker): void {
  const { loginUrl, loginSecretFile, loginCa } = checker.config;
  const url = loginUrl === null ? null : new URL(loginUrl);
  checker.refuse(
    url !== null && url.username + url.password !== "",
    "loginUrl",
    "must have no name or password, which other accounts could see; put a secret into --login-secret-file",
  );
  checker.refuse(loginSecretFile !== null && url === null, "loginSecretFile", "needs --login-url");
  checker.refuse(loginCa !== null && url?.protocol !== "https:", "loginCa", "needs a --login-url with https");
}

function checkSizes(checker: Checker): void {
  const { messageSegmentBytes, retentionBytes } = checker.config;
  const above = 2 * messageSegmentBytes;
  checker.refuse(
    retentionBytes <= above,
    "retentionBytes",
    `must be more than two message segments (${formatExactBytes(above)}), not ${formatExactBytes(retentionBytes)}; ` +
      "raise it, or lower --message-segment-bytes",
  );
}

/**
 * Rejects settings that conflict with `--edge-of`, which runs a node that takes no part in Raft. Such a node
 * stores nothing, but accepts storage settings, so that it can share a configuration file with Raft members.
 */
function checkEdge(checker: Checker): void {
  const { edgeOf, initialCluster, joinUrl, peerPort, workers } = checker.config;
  checker.refuse(
    edgeOf.length > 0 && workers !== 0,
    "workers",
    `an edge has no workers; to use more cores start more edges, or leave out ${checker.place("edgeOf")}`,
  );
  const ofMembers = [
    ["initialCluster", initialCluster.length > 0],
    ["joinUrl", joinUrl !== null],
    ["peerPort", peerPort !== null],
  ] as const;
  for (const [key, isSet] of ofMembers)
    checker.refuse(
      edgeOf.length > 0 && isSet,
      key,
      `an edge is no member of the cluster; leave this out, or leave out ${checker.place("edgeOf")}`,
    );
}

/**
 * Validates the settings that choose between running as a single node, bootstrapping a cluster and joining
 * one.
 */
function checkMembership(checker: Checker): void {
  const { singleNode, initialCluster, joinUrl, isLearner, nodeId, peerPort } = checker.config;
  const founds = initialCluster.length > 0;
  const joins = joinUrl !== null;
  checker.refuse(
    joins && founds,
    "joinUrl",
    `a node founds a cluster or joins one; leave out --join or --initial-cluster (${checker.place("initialCluster")})`,
  );
  checker.refuse(
    singleNode && (joins || founds),
    "singleNode",
    `a single node cannot be part of a cluster; leave it out, or leave out ${checker.place(joins ? "joinUrl" : "initialCluster")}`,
  );
  checker.refuse(
    !singleNode && !joins && !founds,
    "singleNode",
    "a node that is not single needs a cluster: name its nodes with --initial-cluster, or one member with --join",
  );
  checker.refuse(
    founds && !initialCluster.some(({ id }) => id === nodeId),
    "initialCluster",
    `must name this node too, which is ${nodeId} (${checker.place("nodeId")}); add ${nodeId}=HOST:PORT or correct --node-id`,
  );
  checker.refuse(
    checker.config.durability === "acked" && (joins || initialCluster.length > 1),
    "durability",
    `${ACKED_NEEDS_SINGLE_NODE}; use fsync, or leave out ${checker.place(joins ? "joinUrl" : "initialCluster")}`,
  );
  checker.refuse(isLearner && !joins, "isLearner", "only with --join");
  checker.refuse(
    joins && !checker.isGiven("nodeId"),
    "joinUrl",
    "needs --node-id with a number that this cluster has never used",
  );
  checker.refuse(
    joins && peerPort === null,
    "joinUrl",
    "needs --peer-port, where the others reach this node",
  );
}

/**
 * Checks that the peer settings are consistent and give peers an address to connect to. Also checks that
 * there is a cluster secret if any peer address is not loopback.
 */
function checkPeers(checker: Checker): void {
  const { config } = checker;
  const listening = peerSettings(config);
  for (const key of ["peerHost", "peerAdvertise"] as const) {
    checker.refuse(listening === null && checker.isGiven(key), key, "needs --peer-port or --initial-cluster");
  }
  if (listening === null) return;
  const { host, port, advertise } = listening;
  const portPlace = config.peerPort === null ? "initialCluster" : "peerPort";
  for (const [key, name] of openPorts(config)) {
    const isTaken = port !== 0 && port === config[key];
    checker.refuse(isTaken, portPlace, `${port} is this node's ${name} port too (${checker.place(key)})`);
  }
  checker.refuse(
    config.autoReplace && port === 0,
    "autoReplace",
    "needs a fixed --peer-port, because the cluster finds a member that has lost its data at its old address",
  );
  checker.refuse(
    config.autoReplace && config.joinUrl === null && config.initialCluster.length < 2,
    "autoReplace",
    "needs --join, or --initial-cluster with all members; otherwise this node would start a new cluster after losing its data",
  );
  const entry = config.initialCluster.find(({ id }) => id === config.nodeId)?.peer;
  checker.refuse(
    entry !== undefined && advertise !== entry,
    "peerAdvertise",
    `the others dial ${String(entry)} (${checker.place("initialCluster")}); correct one of them`,
  );
  checker.refuse(
    isWildcardAddress(host) && advertise === null,
    "peerHost",
    `no peer can dial ${host}; add --peer-advertise HOST:PORT with the address that other nodes reach`,
  );
  const reachable = [...config.initialCluster.map(({ peer }) => peer), advertise ?? ""].find(
    (peer) => peer !== "" && !isLoopbackPeer(peer),
  );
  const open = reachable ?? (isLoopback(host) ? undefined : host);
  checker.refuse(
    open !== undefined && config.clusterSecretFile === null,
    openKey(checker, reachable),
    `${String(open)} can be reached from other machines; add --cluster-secret-file with a secret that all nodes share`,
  );
}

/**
 * Returns which setting to name in the error for a Raft port that is open to other machines without a cluster
 * secret. It is the setting that contains the non-loopback address `reachable`, or the listen address setting
 * if `reachable` is undefined.
 */
function openKey(checker: Checker, reachable: string | undefined): SettingKey {
  if (reachable === undefined) return "peerHost";
  return checker.config.initialCluster.some(({ peer }) => peer === reachable)
    ? "initialCluster"
    : "peerAdvertise";
}
