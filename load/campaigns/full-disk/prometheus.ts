/** A real Prometheus that scrapes a cluster and evaluates the project's alert rules. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { repositoryRoot } from "../../lib/paths.ts";
import { freePort } from "../../lib/support.ts";

interface Alerts {
  readonly data: {
    readonly alerts: readonly { state: string; labels: { alertname: string; instance?: string } }[];
  };
}

export interface Prometheus {
  /** Returns the names of the alerts that fire for a node, or `null` if Prometheus does not respond. */
  firing(node: ClusterNode): Promise<readonly string[] | null>;
  stop(): Promise<unknown>;
}

export async function startPrometheus(
  program: string,
  directory: string,
  nodes: readonly ClusterNode[],
): Promise<Prometheus> {
  const instanceOf = ({ http }: ClusterNode): string => `${http.host}:${http.port}`;
  const [file, address] = [join(directory, "prometheus.yml"), `127.0.0.1:${await freePort()}`];
  writeFileSync(
    file,
    `global: { scrape_interval: 1s, evaluation_interval: 1s }
rule_files: [${JSON.stringify(join(repositoryRoot(), "docker", "alerts.yml"))}]
scrape_configs: [{ job_name: jangada, static_configs: [{ targets: ${JSON.stringify(nodes.map(instanceOf))} }] }]
`,
  );
  const child = await Child.start(program, [
    `--config.file=${file}`,
    `--storage.tsdb.path=${join(directory, "prometheus")}`,
    `--web.listen-address=${address}`,
  ]);
  return {
    async firing(node) {
      const answer = await fetch(`http://${address}/api/v1/alerts`).catch(() => null);
      if (answer?.ok !== true) return null;
      const { data } = (await answer.json()) as Alerts;
      return data.alerts
        .filter(({ state, labels }) => state === "firing" && labels.instance === instanceOf(node))
        .map(({ labels }) => labels.alertname);
    },
    stop: () => child.stop("SIGKILL"),
  };
}
