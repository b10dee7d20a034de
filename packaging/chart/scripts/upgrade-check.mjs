/**
 * Runs before an upgrade or a rollback, in the image that is about to be deployed, and fails if the change
 * would harm the cluster. A template cannot do this, because Helm does not render one for a rollback.
 */
import { execFileSync } from "node:child_process";
import { createHmac, X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { isIP } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";

/** The revision that is about to be deployed, as upgrade-check.yaml describes it. */
const TARGET = JSON.parse(process.env.TARGET);
const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
const SECRET_FILE = "/run/jangada/secret";
const STATEFUL_SET = `/apis/apps/v1/namespaces/${TARGET.namespace}/statefulsets/${TARGET.name}`;
const TIMEOUT_MS = 10_000;
/** A problem must last for this many attempts, because a pod's status lags behind its node. */
const ATTEMPTS = 5;
const PAUSE_MS = 2_000;
/** The lowest cluster version at which this chart's release serves clients. */
const ROLLING_VERSION_MIN = 12;

const see = (heading) => `See "${heading}" in docs/operations/kubernetes.md`;
const namesOf = (members) => members.map(({ name }) => name).join(", ");

/** The default agent would use the proxy of NODE_USE_ENV_PROXY. */
async function send(client, options, body) {
  const response = await new Promise((resolve, reject) => {
    client
      .request({ ...options, agent: new client.Agent(), signal: AbortSignal.timeout(TIMEOUT_MS) }, resolve)
      .on("error", ({ message }) => reject(new Error(`cannot reach ${options.host}: ${message}`)))
      .end(body);
  });
  return { status: response.statusCode, body: await text(response) };
}

/** Some releases of Node, such as 26.5, never find an IPv6 address in a certificate by themselves. */
function checkServerIdentity(host, certificate) {
  if (isIP(host) && new X509Certificate(certificate.raw).checkIP(host)) return undefined;
  return tls.checkServerIdentity(host, certificate);
}

/** Calls the Kubernetes API. Resolves with `null` if the object does not exist. */
async function kubernetes(path, method = "GET") {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  const headers = { authorization: `Bearer ${readFileSync(`${ACCOUNT}/token`, "utf8")}` };
  const ca = readFileSync(`${ACCOUNT}/ca.crt`);
  const { status, body } = await send(https, { host, port, path, method, headers, ca, checkServerIdentity });
  if (status === 404) return null;
  if (status >= 300) throw new Error(`${method} ${path}: ${body}`);
  return JSON.parse(body);
}

/**
 * Asks a member about the cluster, with a proof of the cluster secret. Like a probe, it does not verify the
 * member's certificate, which does not name the pod's address.
 */
async function askMember({ pod }) {
  if (!existsSync(SECRET_FILE))
    throw new Error(`the Secret ${TARGET.secret} is missing, or has no key named secret`);
  const secret = Buffer.from(readFileSync(SECRET_FILE, "latin1").replace(/\r?\n$/, ""), "latin1");
  const proof = createHmac("sha256", secret).update("jangada join 1\n{}").digest("base64url");
  const headers = { "content-type": "application/json", "jangada-join-proof": proof };
  const { name, containerPort: port } = containerOf(pod).ports.find((one) => one.name.startsWith("http"));
  const path = "/cluster/check";
  const options = { host: pod.status.podIP, port, method: "POST", path, headers, rejectUnauthorized: false };
  const response = await send(name === "https" ? https : http, options, "{}");
  if (response.status >= 500) throw new Error(`${pod.metadata.name} is not ready: ${response.body}`);
  return response;
}

function containerOf(pod) {
  return pod.spec.containers.find(({ name }) => name === "jangada");
}

function isReady(pod) {
  const condition = pod?.status.conditions?.find(({ type }) => type === "Ready");
  return condition?.status === "True" && pod.metadata.deletionTimestamp === undefined;
}

function isOutdated(pod) {
  return pod?.metadata.annotations?.["checksum/spec"] !== TARGET.checksum;
}

async function listPods() {
  const labelSelector = `app.kubernetes.io/name=jangada,app.kubernetes.io/instance=${TARGET.release},app.kubernetes.io/component in (member,edge)`;
  const query = new URLSearchParams({ labelSelector });
  return (await kubernetes(`/api/v1/namespaces/${TARGET.namespace}/pods?${query}`)).items;
}

/** Returns the cluster's versions, number of voters and fault tolerance, or nothing if no member accepts the secret. */
async function clusterOf(members) {
  for (const member of members.filter((one) => one.isReady)) {
    const { status, body } = await askMember(member);
    if (status === 200) return JSON.parse(body);
  }
  return {};
}

/** A node exits when it is removed from the cluster, so exactly the pods that stay must be ready. */
async function checkShrinking(members) {
  if (members.length <= TARGET.members) return;
  const areRemoved = members.every((member, ordinal) => member.isReady === ordinal < TARGET.members);
  if (areRemoved && ((await clusterOf(members)).voters ?? 0) <= TARGET.members) return;
  throw new Error(
    `this revision has members: ${TARGET.members}, but the cluster may need ${namesOf(members.slice(TARGET.members))} for its quorum. ` +
      `Remove their nodes first, while all other pods are ready. ${see("Changing the number of members")}`,
  );
}

/**
 * Kubernetes replaces the pods from the highest number down, and waits for each. It does not look at the pods
 * with lower numbers, so those that are down stay down while it stops a healthy one.
 */
async function checkQuorum(members) {
  const first = members.findLastIndex((member) => member.isReady && member.isOutdated);
  if (first === -1) return;
  const remedy = see("Upgrading while a member is down");
  // One or two members always lose their quorum during a restart, so their tolerance is no reason to refuse.
  const { tolerance } = members.length > 2 ? await clusterOf(members) : {};
  const down = members.slice(0, first).filter((member) => !member.isReady);
  if (down.length > 0 && members.length - down.length - 1 <= members.length / 2)
    throw new Error(
      `restarting ${members[first].name} would cost the quorum, because these pods are not ready: ${namesOf(down)}. ` +
        `Try again when they are. ${tolerance ? `${tolerance.summary} ` : ""}${remedy}`,
    );
  // The cluster also knows of faults in ready pods, such as a broken link. The broken pods that Kubernetes
  // replaces first will be ready before it stops a healthy one.
  const replacedFirst = members.slice(first).filter((member) => !member.isReady);
  if (tolerance !== undefined && tolerance.failures + replacedFirst.length < 1)
    throw new Error(
      `restarting the members in turn would cost the quorum. ${tolerance.summary} ` +
        `Run jangada doctor in a member's pod, and repair what it reports. ${remedy}`,
    );
}

async function checkVersion(members) {
  if (members.every(({ pod, isReady }) => !isReady || containerOf(pod).image === TARGET.image)) return;
  const { behaviour, nextBehaviour } = await clusterOf(members);
  const version = execFileSync("sh", ["-c", "node /app/dist/jangada.js --version 2>&1"], {
    encoding: "utf8",
  });
  const supported = Number(/behaviour (\d+)/.exec(version)?.[1]);
  // The first updated pod would never become ready, because it serves no clients below that version.
  if (behaviour < ROLLING_VERSION_MIN && supported >= ROLLING_VERSION_MIN)
    throw new Error(
      `the cluster is at version ${behaviour}, and a rolling upgrade to ${TARGET.image} needs ${ROLLING_VERSION_MIN}. ` +
        'First upgrade to 2.0.0 with its own chart, without maxClusterVersion. See "Upgrading from an older cluster version" in docs/operations/upgrades.md',
    );
  if (behaviour > supported)
    throw new Error(
      `the cluster is at version ${behaviour}, and ${TARGET.image} supports only ${supported}, so it cannot read the volumes. ${see("Rolling back")}`,
    );
  // The version rises a few seconds after the last pod is upgraded, which could be during this rollback.
  if (nextBehaviour > supported)
    throw new Error(
      `the cluster is about to rise to version ${nextBehaviour}, and ${TARGET.image} supports only ${supported}. ` +
        `If old edges are delaying that, first upgrade with maxClusterVersion: ${supported}. ${see("Rolling back")}`,
    );
}

/** Old and new pods run side by side during an update, so each must accept the secret that the other uses. */
async function checkSecret(members, pods) {
  const remedy = see("Rotating the cluster secret");
  for (const member of members)
    if (member.isReady && (await askMember(member)).status !== 200)
      throw new Error(`${member.name} does not accept the cluster secret in ${TARGET.secret}. ${remedy}`);
  const secretOf = (pod, volume) => pod.spec.volumes.find(({ name }) => name === volume)?.secret.secretName;
  const ready = pods.filter(isReady);
  // Outside a rotation, another name that the members have accepted is a copy of the same secret.
  if (ready.every((pod) => secretOf(pod, "additional-secret") === undefined)) return;
  for (const pod of ready.filter((one) => secretOf(one, "secret") !== TARGET.secret)) {
    const used = secretOf(pod, "secret");
    if (used !== TARGET.additionalSecret || secretOf(pod, "additional-secret") !== TARGET.secret)
      throw new Error(
        `${pod.metadata.name} still uses ${used}, so a step was skipped or has not finished. ${remedy}`,
      );
  }
}

/**
 * Without a quorum, the first updated pod never becomes ready, and Kubernetes never reaches the others. So this
 * deletes the StatefulSet, which Helm then creates again with all pods at once. The volumes are retained.
 */
async function replaceAllPods() {
  process.stdout.write("No member is ready, so all pods are replaced at once.\n");
  await kubernetes(`${STATEFUL_SET}?propagationPolicy=Background`, "DELETE");
}

async function check(isLastAttempt) {
  const set = await kubernetes(STATEFUL_SET);
  if (set === null) return;
  const pods = await listPods();
  const members = Array.from({ length: set.spec.replicas }, (_, ordinal) => {
    const name = `${TARGET.name}-${ordinal}`;
    const pod = pods.find(({ metadata }) => metadata.name === name);
    return { name, pod, isReady: isReady(pod), isOutdated: isOutdated(pod) };
  });
  await checkShrinking(members);
  const kept = members.slice(0, TARGET.members);
  if (kept.some((member) => member.isReady)) {
    if (TARGET.isRolling) await checkQuorum(kept);
    await checkVersion(kept);
    if (pods.length > 1 || TARGET.members > 1) await checkSecret(kept, pods);
  } else if (TARGET.isRolling && kept.length > 1 && kept.some((member) => member.isOutdated)) {
    if (!isLastAttempt) throw new Error("no member is ready");
    await replaceAllPods();
  }
}

for (let attempt = 1; attempt <= ATTEMPTS; attempt += 1) {
  try {
    await check(attempt === ATTEMPTS);
    break;
  } catch (error) {
    if (attempt < ATTEMPTS) await sleep(PAUSE_MS);
    else {
      process.stderr.write(`Nothing was changed: ${error.message}\n`);
      process.exitCode = 1;
    }
  }
}
