/** Checks that a node accepts the settings in the recipes for Kubernetes, `docker run` and systemd. */
import { execFileSync } from "node:child_process";
import { describe, expect, it } from "vitest";
import { loadConfig } from "../../../src/config/config.ts";
import { parse, parseAll } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";

/** Only the fields of a StatefulSet that the tests read. */
interface KubernetesObject {
  readonly kind: string;
  readonly spec: { readonly serviceName: string; readonly template: { readonly spec: PodSpec } };
}

interface PodSpec {
  readonly containers: readonly {
    readonly command: readonly [shell: string, flag: string, line: string];
    readonly env: readonly { readonly name: string; readonly value: string }[];
    readonly volumeMounts: readonly { readonly mountPath: string }[];
  }[];
}

const ENTRY_POINT: readonly string[] = JSON.parse(
  /^ENTRYPOINT (.+)$/m.exec(readText("Dockerfile"))?.[1] ?? "",
);

describe("kubernetes.yaml", () => {
  const objects: KubernetesObject[] = parseAll(readText("docs/recipes/kubernetes.yaml"));
  const set = objects.find(({ kind }) => kind === "StatefulSet")!;
  const [container] = set.spec.template.spec.containers;
  const environment = Object.fromEntries(container!.env.map(({ name, value }) => [name, value]));

  it.each([0, 1, 2])(
    "gives pod %i the node id and peer address that the initial cluster lists for it",
    (ordinal) => {
      const [shell, flag, line] = container!.command;
      const asked = line.replace("exec node", "printf '%s '");
      const HOSTNAME = `jangada-${ordinal}`;
      const words = execFileSync(shell, [flag, asked], {
        env: { ...process.env, HOSTNAME },
        encoding: "utf8",
      });
      const [start = "", flags = ""] = words.trim().split(" serve ");
      const argv = flags.split(" ");
      expect(["node", ...start.split(" ")]).toEqual(ENTRY_POINT);
      const config = loadConfig({
        argv,
        environment: { JANGADA_DATA_DIR: "/data", ...environment },
        readFile: () => "",
      });
      expect(config).toMatchObject({ nodeId: String(ordinal + 1), peerHost: "0.0.0.0", singleNode: false });
      const own = environment["JANGADA_INITIAL_CLUSTER"]?.split(",")[ordinal];
      expect(own).toBe(`${ordinal + 1}=${HOSTNAME}.${set.spec.serviceName}:7000`);
    },
  );

  it("mounts what the node reads and writes", () => {
    const paths = container!.volumeMounts.map(({ mountPath }) => mountPath);
    expect(paths).toEqual(["/data", "/run/jangada", "/run/numbers"]);
    expect(environment["JANGADA_CLUSTER_SECRET_FILE"]).toBe("/run/jangada/secret");
  });
});

describe("docker run", () => {
  it("has flags that are valid together with the image's variables", () => {
    const command = /^ {4}docker run [\s\S]*?\n\n/m.exec(readText("docker/README.md"))?.[0] ?? "";
    const words = command.trim().replaceAll("\\\n", "").split(/ +/);
    const argv = words.slice(words.indexOf("serve") + 1);
    const environment = { JANGADA_DATA_DIR: "/data", JANGADA_HOST: "0.0.0.0" };
    expect(loadConfig({ argv, environment, readFile: () => "" })).toMatchObject({
      ...{ nodeId: "1", host: "0.0.0.0", peerHost: "0.0.0.0", singleNode: false },
      clusterSecretFile: "/run/secret",
    });
  });
});

describe("systemd", () => {
  const unit = readText("docs/recipes/jangada.service");

  it("restarts the node after any exit except for an invalid setting, and reloads it with SIGHUP", () => {
    const reload = "ExecReload=/bin/sh -c 'kill -HUP $$MAINPID'";
    const lines = ["Restart=always", "RestartPreventExitStatus=2", reload];
    expect(unit.split("\n")).toEqual(expect.arrayContaining(lines));
  });

  it("has flags and variables that are valid together with the manual's settings file", () => {
    const argv = /^ExecStart=jangada serve (.*)$/m.exec(unit)?.[1]?.split(" ") ?? [];
    const variables = [...unit.matchAll(/\b(JANGADA_\w+)=(\S+)/g)].map(([, name, value]) => [name, value]);
    const file = /```yaml\n([\s\S]*?)```/.exec(readText("docs/operations/deploying.md"))?.[1] ?? "";
    expect(parse(file)).toMatchObject({ "node-id": 1 });
    const config = loadConfig({ argv, environment: Object.fromEntries(variables), readFile: () => file });
    expect(config).toMatchObject({
      ...{ nodeId: "1", dataDir: "/var/lib/jangada", host: "0.0.0.0", singleNode: false },
      clusterSecretFile: "/etc/jangada.secret",
    });
  });
});
