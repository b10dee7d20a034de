/**
 * Installs and operates the Helm chart with the commands of docs/operations/kubernetes.md. Helm, the API server and the
 * controllers are real, and kubelet.ts runs the pods. Each `describe` block has its own Helm release, and its tests
 * build on each other. kubernetes.test.ts covers the rest of that page, from the section "Without Helm".
 */
import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { Clients, TOPICS } from "../../../../load/campaigns/compose/clients.ts";
import { basic } from "../../../../load/lib/accounts.ts";
import { repositoryRoot } from "../../../../load/lib/paths.ts";
import { builtCheckout, LAST_RELEASE } from "../../../../load/lib/releases.ts";
import { removeDirectory, temporaryDirectory } from "../../../../load/lib/support.ts";
import { commandsOf } from "../../../integration/docs/doc-commands.ts";
import { parse } from "../../../support/yaml.ts";
import { readText } from "../../../tidy/source.ts";
import { askForAll } from "../engine.ts";
import { ControlPlane } from "./control-plane.ts";
import type { IpFamily } from "./network.ts";
import { Release } from "./release.ts";

const PAGE = readText("docs/operations/kubernetes.md");
const [FIRST_VALUES, TLS_VALUES, MONITOR_VALUES, CLAIM, BACKUP_VALUES] = [
  ...PAGE.matchAll(/```yaml\n([^`]*)```/g),
].map(([, text]) => parse(text!));
const [UPGRADE = ""] = commandsOf(PAGE, "Upgrading and uninstalling");
const [INSTALL = "", SHOW_PASSWORD = "", ADD_DEVICE = "", GRANT = ""] = commandsOf(PAGE, "Installing");
const OLD_IMAGE = { repository: "released", tag: LAST_RELEASE };
const KITCHEN = "/topics/house%2Fkitchen/messages";
const PUBLISH = "pub house/kitchen 'the first reading'";
const HISTORY = "history house/kitchen --json";

const directory = temporaryDirectory("chart");
const api = new ControlPlane(directory);
const oldCheckout = await builtCheckout(LAST_RELEASE);
const tooOldCheckout = await builtCheckout("1.3.0");
const images = {
  [`${FIRST_VALUES.image.repository}:${JSON.parse(readText("package.json")).version}`]: repositoryRoot(),
  [`released:${LAST_RELEASE}`]: oldCheckout,
  "released:1.3.0": tooOldCheckout,
};

const withoutWait = (command: string): string => command.replace(" --wait", "");

/** Gives the tests of a `describe` block a namespace, and skips the remaining ones after a failure. */
function useRelease(namespace: string, family: IpFamily = 4): Release {
  const release = new Release(namespace, { api, directory, family, images });
  let hasFailed = false;
  beforeAll(async () => {
    await release.start();
    release.set(FIRST_VALUES);
  });
  beforeEach(({ skip }) => skip(hasFailed));
  afterEach(async ({ task }) => {
    if (task.result?.state === "fail") {
      hasFailed = true;
      process.stderr.write(`== ${namespace}\n${await release.describe()}\n`);
    }
    expect(release.kubelet.complaints.splice(0)).toEqual([]);
  });
  afterAll(() => release.kubelet.stop());
  return release;
}

function step(name: string, test: () => Promise<void>): void {
  it(name, { concurrent: false }, test);
}

async function statusAt(
  host: string,
  path: string,
  user?: { name: string; password: string },
  request: RequestInit = {},
): Promise<number> {
  const headers = user ? { authorization: basic(user) } : {};
  const response = await fetch(`http://${host}:8080${path}`, { ...request, headers });
  await response.text();
  return response.status;
}

/** Checks that no acknowledged message is lost or duplicated during `change`. */
async function underLoad(release: Release, change: () => Promise<unknown>): Promise<void> {
  await release.jangada(0, "grant @everyone read,write 'compose/#'");
  const clients = new Clients(`http://${release.kubelet.serviceIp}:8080`);
  try {
    await clients.start(`mqtt://${release.kubelet.serviceIp}:1883`);
    await change();
    expect(Object.values(await clients.judge()).flat()).toEqual([]);
  } finally {
    clients.close();
  }
  const { http, mqtt } = clients.acknowledged;
  expect(Math.min(http.size, mqtt.size)).toBeGreaterThan(100);
  for (const pod of [0, 1, 2])
    expect(Number(await release.jangada(pod, `history ${TOPICS.http} --json | wc -l`))).toBe(http.size);
}

async function expectChecksToWork(release: Release, pod: number): Promise<void> {
  const [doctor = "", check = ""] = commandsOf(PAGE, "Checking a pod").map((line) =>
    line.replace("-0", `-${pod}`),
  );
  // The disk of a busy test machine may be too slow for doctor, which then exits with 1.
  const findings = await release.type(`${doctor} || [ $? = 1 ]`);
  expect(findings).toMatch(/^ok .*lead/m);
  expect(findings).not.toMatch(/^bad (?!a write is on disk)/m);
  expect(await release.type(check)).toContain("would start");
}

async function expectRefusal(release: Release, command: string, reason: string): Promise<void> {
  const before = release.serving(0, 1, 2);
  await expect(release.type(command)).rejects.toThrow(reason);
  expect(release.serving(0, 1, 2)).toEqual(before);
}

/** Checks that a rollback is refused, and that the manual's recovery step (rolling back to the last revision) works. */
async function expectRefusedRollback(release: Release, revision: number, reason: string): Promise<void> {
  const { version } = JSON.parse(await release.type("helm status jangada --output json"));
  await expectRefusal(release, `helm rollback jangada ${revision}`, reason);
  await release.type(`helm rollback jangada ${version}`);
}

beforeAll(() => api.start());
afterAll(async () => {
  await api.stop();
  removeDirectory(directory);
});

describe.concurrent("three members", () => {
  const release = useRelease("three");
  const { kubelet } = release;

  step("come up when a first install with too few machines and a wrong setting is corrected", async () => {
    kubelet.machines = 1;
    await release.type(`${withoutWait(INSTALL)} --set settings.retention-age=soon`);
    await release.untilLogged(0, "JANGADA_RETENTION_AGE");
    release.set({ antiAffinity: "preferred" });
    await release.type(UPGRADE);
    expect(await release.members()).toEqual(["1", "2", "3"]);
  });

  step("accept only clients that authenticate", async () => {
    const admin = { name: "admin", password: await release.type(SHOW_PASSWORD) };
    expect(await statusAt(kubelet.serviceIp, "/access/users", admin)).toBe(200);
    const sensor = { name: "sensor", password: await release.type(ADD_DEVICE) };
    await release.type(GRANT);
    const publish = { method: "POST", body: "the first reading" };
    expect(await statusAt(kubelet.serviceIp, KITCHEN, undefined, publish)).toBe(401);
    expect(await statusAt(kubelet.serviceIp, KITCHEN, sensor, publish)).toBe(201);
  });

  step("run doctor and serve --check", () => expectChecksToWork(release, 2));

  step("refuse an upgrade while pod 0 is down, but can give the change to that pod alone", async () => {
    const others = release.serving(1, 2);
    kubelet.unschedulable.add("jangada-0");
    await release.type("kubectl delete pod jangada-0");
    release.set({ podAnnotations: { changed: "once" } });
    await expectRefusal(release, UPGRADE, "restarting jangada-2 would cost the quorum");
    const [pause = "", remove = "", ...resume] = commandsOf(PAGE, "Upgrading while a member is down");
    await release.type(pause, remove);
    expect(release.serving(1, 2)).toEqual(others);
    kubelet.unschedulable.clear();
    await release.untilReady(0);
    const first = release.serving(0);
    await release.type(...resume);
    expect(release.serving(0)).toEqual(first);
    expect(release.serving(1, 2).filter((uid) => !others.includes(uid))).toHaveLength(2);
  });

  step("lose only one pod to a mistyped value, and accept its correction", async () => {
    const others = release.serving(0, 1);
    await release.type(`${withoutWait(UPGRADE)} --set settings.retention-age=soon`);
    await release.untilLogged(2, "JANGADA_RETENTION_AGE");
    await release.type(UPGRADE);
    expect(release.serving(0, 1)).toEqual(others);
  });

  step("refuse another number of members, and a regenerated secret", async () => {
    await expectRefusal(
      release,
      `${UPGRADE} --set members=1`,
      "may need jangada-1, jangada-2 for its quorum",
    );
    await expectRefusal(release, `${UPGRADE} --set members=5`, "set joinAs.pod-3");
    const rendered =
      "helm template jangada packaging/chart -f my-values.yaml --show-only templates/secrets.yaml";
    await expectRefusal(release, `${rendered} | kubectl replace -f -`, "immutable");
  });

  step("replace a member whose volume was lost, without restarting the others", async () => {
    const others = release.serving(0, 2);
    await release.type(...commandsOf(PAGE, "A volume is lost"));
    await release.untilReady(1);
    expect(await release.members()).toEqual(["1", "1002", "3"]);
    expect(await release.jangada(1, HISTORY)).toContain("the first reading");
    expect(release.serving(0, 2)).toEqual(others);
    await expectChecksToWork(release, 1);
  });

  step("keep their volumes and secrets for a new release, also one without autoReplace", async () => {
    const password = await release.type(SHOW_PASSWORD);
    // Imitate a pod that is slow to stop: a finalizer delays the deletion of the pod, and so of its StatefulSet.
    const setFinalizers = (list: string) =>
      `kubectl patch pod jangada-0 --type merge --patch '{"metadata":{"finalizers":${list}}}'`;
    await release.type(setFinalizers('["example.com/slow"]'), "helm uninstall jangada --cascade foreground");
    await expect(release.type(INSTALL)).rejects.toThrow("is still being deleted");
    await release.type(setFinalizers("null"), "kubectl wait --for=delete statefulset/jangada --timeout=5m");
    await expect(release.type(`${INSTALL} --set members=1`)).rejects.toThrow(
      "the claim data-jangada-1 exists",
    );
    release.set({ autoReplace: false });
    await release.type(INSTALL);
    expect(await release.type(SHOW_PASSWORD)).toBe(password);
    expect(await release.jangada(1, HISTORY)).toContain("the first reading");
  });

  step("let the operator replace a member without autoReplace", async () => {
    await release.jangada(0, "cluster remove 1002");
    release.set({ joinAs: { "pod-1": 4 } });
    await release.type(withoutWait(UPGRADE), ...commandsOf(PAGE, "A volume is lost"));
    await release.untilReady(1);
    expect(await release.members()).toEqual(["1", "3", "4"]);
  });
});

describe.concurrent("the last release", () => {
  const release = useRelease("upgraded");
  const [upgradeWithLimit = "", rollBack = ""] = commandsOf(PAGE, "Rolling back");

  step("is upgraded under load, and loses no acknowledged message", async () => {
    release.set({ image: OLD_IMAGE });
    await release.type(INSTALL.replace("packaging", `${oldCheckout}/packaging`));
    await release.jangada(0, PUBLISH);
    const password = await release.type(SHOW_PASSWORD);
    const before = release.serving(0, 1, 2);
    release.set(FIRST_VALUES);
    await underLoad(release, () => release.type(upgradeWithLimit.replace("=N", "=12")));
    expect(release.serving(0, 1, 2).filter((uid) => !before.includes(uid))).toHaveLength(3);
    expect(await release.type(SHOW_PASSWORD)).toBe(password);
  });

  step("is rolled back while maxClusterVersion is set", async () => {
    await release.type(rollBack);
    expect(await release.type("kubectl get pod jangada-0 --output json")).toContain(
      `released:${LAST_RELEASE}`,
    );
    expect(await release.jangada(0, HISTORY)).toContain("the first reading");
  });

  step("runs its old image and reused values with this chart", async () => {
    await release.type("helm upgrade jangada packaging/chart --reuse-values --wait");
    await expectChecksToWork(release, 1);
  });

  step("refuses an image that does not support the cluster's version", () =>
    expectRefusal(
      release,
      `${UPGRADE} --set image.repository=released,image.tag=1.3.0`,
      "released:1.3.0 supports only 11",
    ),
  );

  step("refuses a rollback right after an upgrade without maxClusterVersion", async () => {
    await release.type(UPGRADE);
    await expectRefusedRollback(release, 4, `released:${LAST_RELEASE} supports only 12`);
  });
});

describe.concurrent("a release of 1.3.0", () => {
  const release = useRelease("outdated");

  step("refuses a rolling upgrade, and names the release to go through", async () => {
    release.set({ image: { ...OLD_IMAGE, tag: "1.3.0" } });
    await release.type(INSTALL.replace("packaging", `${tooOldCheckout}/packaging`));
    release.set(FIRST_VALUES);
    await expectRefusal(release, UPGRADE, "First upgrade to 2.0.0");
  });
});

describe.concurrent("one member with IPv6, TLS, http-hosts and a worker", () => {
  const release = useRelease("growing", 6);

  step("serves through an edge", async () => {
    await release.type(
      ...commandsOf(PAGE, "TLS and edges").map((line) => line.replaceAll(".default.", ".growing.")),
    );
    // Use a NodePort, because this test cluster cannot give a load balancer an address, and Helm would wait for one.
    release.set({
      ...TLS_VALUES,
      members: 1,
      service: { type: "NodePort" },
      edges: { ...TLS_VALUES.edges, replicas: 1 },
    });
    release.set({ settings: { workers: 1, "http-hosts": "broker.example" }, ...BACKUP_VALUES });
    await release.type(INSTALL);
    await release.jangada(0, PUBLISH);
    const headers = { authorization: basic({ name: "admin", password: await release.type(SHOW_PASSWORD) }) };
    writeFileSync(
      join(release.directory, "get.js"),
      askForAll(`https://jangada.growing.svc:8443${KITCHEN}`, { headers }),
    );
    for (const service of ["jangada-edges", "jangada"]) {
      release.kubelet.serviceName = service;
      expect(await release.type("kubectl exec -i jangada-0 -- node < get.js")).toMatch(
        /^200.*the first reading/,
      );
    }
  });

  step("grows to three without a restart", async () => {
    const first = release.serving(0);
    release.set({ members: 3, joinAs: { "pod-1": 2, "pod-2": 3 }, edges: undefined });
    await release.type(UPGRADE);
    expect(await release.members()).toEqual(["1", "2", "3"]);
    expect(release.serving(0)).toEqual(first);
    await expectChecksToWork(release, 2);
  });

  step("refuses a rollback to one member", () =>
    expectRefusedRollback(release, 1, "this revision has members: 1"),
  );

  step("shrinks, and grows again", async () => {
    release.set({ members: 1, joinAs: undefined });
    await release.type(...commandsOf(PAGE, "Changing the number of members"));
    expect(await release.members()).toEqual(["1"]);
    release.set({ members: 3, joinAs: { "pod-1": 4, "pod-2": 5 } });
    await release.type(UPGRADE);
    expect(await release.members()).toEqual(["1", "4", "5"]);
    expect(await release.jangada(2, HISTORY)).toContain("the first reading");
  });

  step("replaces a member that joined later", async () => {
    await release.type(...commandsOf(PAGE, "A volume is lost"));
    await release.untilReady(1);
    expect(await release.members()).toEqual(["1", "1004", "5"]);
  });

  step("is backed up by the CronJob", async () => {
    await release.kubelet.call("POST", "persistentvolumeclaims", CLAIM);
    await release.type(...commandsOf(PAGE, "Scheduled backups"));
  });
});

describe.concurrent("the cluster secret", () => {
  const release = useRelease("rotating");
  const [create = "", accept = "", use = "", finish = ""] = commandsOf(PAGE, "Rotating the cluster secret");

  step("cannot be changed in one step", async () => {
    release.set({ edges: { enabled: true, replicas: 1 }, settings: { "http-hosts": ["broker.example"] } });
    await release.type(INSTALL, create);
    await expectRefusal(release, finish, "jangada-0 does not accept the cluster secret in jangada-cluster-2");
  });

  step("is rotated in three steps, none of which can be skipped", async () => {
    await release.type(accept);
    await expectRefusal(release, finish, "still uses jangada-cluster,");
    await underLoad(release, () => release.type(use));
    await release.type(finish);
    expect(JSON.parse(await release.jangada(0, "cluster status --json")).edges).toHaveLength(1);
    await expectRefusal(release, UPGRADE, "does not accept the cluster secret in jangada-cluster.");
  });
});

describe.concurrent("a release with a monitor and backups", () => {
  const release = useRelease("watched");
  const restored = useRelease("restored");
  const [maintain = "", restore = "", resume = ""] = commandsOf(PAGE, "Restoring a backup");

  step("gives the PodMonitor credentials that read only metrics, at members and edges", async () => {
    const { kubelet } = release;
    await release.type(`kubectl apply -f '${join(import.meta.dirname, "pod-monitors.yaml")}'`);
    release.set({ ...MONITOR_VALUES, ...BACKUP_VALUES, members: 1, edges: { enabled: true, replicas: 1 } });
    await release.type(INSTALL);
    const { spec } = JSON.parse(await release.type("kubectl get podmonitor jangada --output json"));
    const [{ basicAuth, path }] = spec.podMetricsEndpoints;
    const read = async ({ name, key }: { name: string; key: string }): Promise<string> =>
      (await kubelet.secret(name))[key]!;
    const user = { name: await read(basicAuth.username), password: await read(basicAuth.password) };
    expect(kubelet.pods.size).toBe(2);
    for (const { address, pod } of kubelet.pods.values()) {
      const [{ key, values }] = spec.selector.matchExpressions;
      expect(pod.metadata.labels).toMatchObject({
        ...spec.selector.matchLabels,
        [key]: expect.toBeOneOf(values),
      });
      expect(await statusAt(address, path, user)).toBe(200);
      for (const other of ["/overview", "/clients", "/access/users", KITCHEN])
        expect(await statusAt(address, other, user)).toBe(403);
    }
  });

  step("is backed up by hand into a private, verified file", async () => {
    await release.jangada(0, PUBLISH);
    const commands = commandsOf(PAGE, "Backing up and restoring");
    await release.type(...commands);
    expect(commands.at(-1)).toContain("backup verify");
    expect(statSync(join(release.directory, "monday.backup")).mode & 0o777).toBe(0o600);
  });

  step("is restored into a new namespace, where the new passwords work", async () => {
    const { kubelet } = restored;
    restored.set(MONITOR_VALUES);
    await restored.type("cp ../watched/monday.backup .", maintain);
    for (const pod of [0, 1, 2]) await restored.type(restore.replace("jangada-0", `jangada-${pod}`));
    await restored.type(resume);
    expect(await restored.jangada(2, HISTORY)).toContain("the first reading");
    const admin = { name: "admin", password: await restored.type(SHOW_PASSWORD) };
    expect(await statusAt(kubelet.serviceIp, "/access/users", admin)).toBe(200);
    const { password = "" } = await kubelet.secret("jangada-metrics");
    expect(await statusAt(kubelet.serviceIp, "/metrics", { name: "helm-metrics", password })).toBe(200);
  });

  step("keeps a password that the administrator changes after the restore", async () => {
    const admin = { name: "admin", password: await restored.jangada(0, "user passwd admin") };
    await restored.type("kubectl delete pod jangada-0");
    await restored.untilReady(0);
    expect(await statusAt(restored.kubelet.serviceIp, "/access/users", admin)).toBe(200);
    await restored.type("helm uninstall jangada");
  });

  step("is restored from the CronJob's backup", async () => {
    await release.kubelet.call("POST", "persistentvolumeclaims", CLAIM);
    await release.type(...commandsOf(PAGE, "Scheduled backups"), `${UPGRADE} --set maintenance=true`);
    const [list = "", ...fetchFile] = commandsOf(PAGE, "Restoring a scheduled backup");
    const file = await release.type("rm monday.backup", list);
    await release.type(...fetchFile.map((line) => line.replace("FILE", file)));
    await release.type("helm uninstall jangada --wait", "kubectl delete pvc data-jangada-0");
    await release.type(maintain, restore, resume);
    expect(await release.jangada(0, HISTORY)).toContain("the first reading");
  });
});
