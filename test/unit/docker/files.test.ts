/** Checks that the Dockerfile and the Compose files use the same settings, ports and names as the node. */
import { describe, expect, it } from "vitest";
import { loadConfig, type ServeConfig } from "../../../src/config/config.ts";
import { startsOpen } from "../../../src/config/hosts.ts";
import { composeVariables } from "../../support/docker-settings.ts";
import { parse } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";

interface Service {
  readonly image?: string;
  readonly build?: object;
  readonly pull_policy?: string;
  readonly depends_on?: object;
  readonly environment?: Readonly<Record<string, string>>;
  readonly ports?: readonly string[];
  readonly profiles?: readonly string[];
}

const compose = parse(readText("docker-compose.cluster.yml")) as {
  readonly services: Readonly<Record<string, Service>>;
};
const dockerfile = readText("Dockerfile");
const balancer = readText("docker/haproxy.cfg");

function configOf(service: string): ReturnType<typeof loadConfig> {
  const environment = composeVariables("docker-compose.cluster.yml", service);
  return loadConfig({ argv: [], environment, readFile: () => "" });
}

describe("docker-compose.cluster.yml", () => {
  it.each(["1", "2", "3"])("gives node %s valid settings", (nodeId) => {
    expect(configOf(`node${nodeId}`)).toMatchObject({
      nodeId,
      singleNode: false,
      dataDir: "/data",
      host: "0.0.0.0",
      mqttPort: 1883,
      httpPort: 8080,
      peerHost: "0.0.0.0",
      peerPort: 7000,
      clusterSecretFile: "/run/jangada/cluster-secret",
    });
  });

  it("publishes its ports on loopback by default", () => {
    const ports = Object.values(compose.services).flatMap((service) => service.ports ?? []);
    expect(ports).toHaveLength(4);
    for (const port of ports.slice(0, 2)) expect(port).toMatch(/^\$\{BIND_ADDRESS:-127\.0\.0\.1\}:/);
  });

  it("keeps Prometheus and Grafana on loopback, and gives Grafana no administrator", () => {
    const { prometheus, grafana } = compose.services;
    for (const service of [prometheus, grafana])
      expect(service?.ports).toEqual([expect.stringMatching(/^127\.0\.0\.1:/)]);
    expect(grafana?.environment).toMatchObject({
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true",
      GF_AUTH_BASIC_ENABLED: "false",
      GF_AUTH_DISABLE_LOGIN_FORM: "true",
    });
  });

  it("lets a variable override each image, with names that the node cannot mistake for settings", () => {
    for (const { image } of Object.values(compose.services)) expect(image).toMatch(/^\$\{[A-Z]+_IMAGE:-/);
    expect(readText("docker-compose.cluster.yml")).not.toMatch(/\$\{JANGADA_/);
  });

  it("starts Prometheus and Grafana only with a profile", () => {
    const watching = Object.entries(compose.services).filter(([, { profiles }]) => profiles !== undefined);
    expect(watching.map(([name]) => name)).toEqual(["prometheus", "grafana"]);
  });
});

it("docker-compose.yml gives its node valid settings, and publishes its ports on loopback", () => {
  const node = (parse(readText("docker-compose.yml")) as typeof compose).services["jangada"];
  const environment = composeVariables("docker-compose.yml", "jangada");
  expect(loadConfig({ argv: [], environment, readFile: () => "" })).toMatchObject({
    singleNode: true,
    dataDir: "/data",
  });
  expect(node?.ports).toEqual([1883, 8080].map((port) => expect.stringMatching(`:-127.0.0.1}:.*:${port}$`)));
});

it.each([
  ["docker-compose.yml"],
  ["docker-compose.cluster.yml"],
  ["docker-compose.cluster.yml", "docker-compose.tls.yml"],
])(
  "in Compose, one service builds the broker image and the others wait for it instead of pulling (case %#)",
  (...files) => {
    const users = files
      .flatMap((file) => Object.entries((parse(readText(file)) as typeof compose).services))
      .filter(([, { image }]) => image?.includes("BROKER_IMAGE"));
    const builders = users.filter(([, { build }]) => build !== undefined).map(([name]) => name);
    expect(builders).toHaveLength(1);
    for (const [, service] of users.filter(([name]) => !builders.includes(name)))
      expect(service).toMatchObject({ pull_policy: "never", depends_on: { [builders.join()]: {} } });
  },
);

it.each([
  ["docker-compose.yml", "jangada"],
  ["docker-compose.cluster.yml", "node1"],
])("%s starts open only if its ports are published on loopback", (file, service) => {
  const isOpenWith = (shell: Record<string, string>): boolean => {
    const environment = composeVariables(file, service, shell);
    return startsOpen(loadConfig({ argv: [], environment, readFile: () => "" }) as ServeConfig);
  };
  expect(isOpenWith({})).toBe(true);
  const addresses = ["127.0.0.1", "[::1]", "0.0.0.0", "[::]", "192.0.2.1"];
  expect(addresses.map((BIND_ADDRESS) => isOpenWith({ BIND_ADDRESS }))).toEqual([
    true,
    true,
    false,
    false,
    false,
  ]);
});

describe("Dockerfile", () => {
  it("runs without root", () => {
    expect(dockerfile).toMatch(/^USER \$\{UID\}/m);
  });

  it("copies exactly the paths that .dockerignore allows", () => {
    const letThrough = new Set(
      readText(".dockerignore")
        .split("\n")
        .filter((line) => line.startsWith("!"))
        .map((line) => line.slice(1)),
    );
    const copied = [...dockerfile.matchAll(/^COPY (?!--from)(.+) \S+$/gm)].flatMap(([, files]) =>
      files?.split(" "),
    );
    expect(new Set(copied)).toEqual(letThrough);
  });
});

describe("the load balancer", () => {
  it("lists the three nodes with the right port in every backend", () => {
    const fallbacks = ["running_nodes", "starting_nodes"];
    for (const backend of ["mqtt_nodes", "http_nodes", "long_polls", "reads", "streams", ...fallbacks]) {
      const port = backend === "mqtt_nodes" ? 1883 : 8080;
      const [, section = ""] = balancer.split(`\nbackend ${backend}\n`);
      const servers = [...(section.split("\n\n")[0] ?? "").matchAll(/^ {2}server (\w+) (\S+)/gm)].map(
        ([, , to]) => to,
      );
      expect(servers).toEqual([`node1:${port}`, `node2:${port}`, `node3:${port}`]);
    }
  });

  it("gives each section its own name, which HAProxy requires from version 3.3", () => {
    const names = balancer.match(/(?<=^(frontend|backend|listen) )\w+/gm) ?? [];
    expect(names).toEqual([...new Set(names)]);
  });

  it("never answers a stream request with an error status, which would stop an EventSource from reconnecting", () => {
    const [, streams = ""] = balancer.split("\nbackend streams\n");
    for (const status of [502, 503, 504]) expect(streams).toContain(`errorfile ${status} /dev/null`);
    expect(streams).toContain("http-response deny if { status 503 }");
    expect(streams).toContain("http-request reject if { nbsrv lt 1 }");
  });
});

describe("monitoring", () => {
  it("gives Prometheus the alerts", () => {
    expect((compose.services["prometheus"] as { volumes: string[] }).volumes).toContain(
      "./docker/alerts.yml:/etc/prometheus/alerts.yml:ro",
    );
    expect(parse(readText("docker/prometheus.yml"))).toMatchObject({ rule_files: ["alerts.yml"] });
  });

  it("mounts the dashboard where Grafana looks for it, and the dashboard uses the provisioned data source", () => {
    const provider = parse(readText("docker/grafana/provisioning/dashboards/jangada.yml")) as {
      providers: { options: { path: string } }[];
    };
    const mounts = (compose.services["grafana"] as { volumes: string[] }).volumes;
    expect(mounts).toContain(`./docker/grafana/dashboards:${provider.providers[0]?.options.path}:ro`);
    const source = parse(readText("docker/grafana/provisioning/datasources/prometheus.yml")) as {
      datasources: { uid: string }[];
    };
    const dashboard = readText("docker/grafana/dashboards/jangada.json");
    const uids = new Set([...dashboard.matchAll(/"uid": "(\w+)"/g)].map(([, uid]) => uid));
    expect(uids).toEqual(new Set([source.datasources[0]?.uid, "jangada"]));
  });
});
