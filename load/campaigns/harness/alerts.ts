/** Runs a real Prometheus with the project's alert rules. It lists all alerts, including the cluster-wide alerts that name no instance. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import type { Cluster } from "../../lib/cluster.ts";
import { askOnce } from "../../lib/http-client.ts";
import { findProgram, repositoryRoot } from "../../lib/paths.ts";
import { freePort } from "../../lib/support.ts";

/** Resolves with the names of the alerts that fire. The result is null until Prometheus responds and has scraped every member. */
export type ReadAlerts = () => Promise<readonly string[] | null>;

interface Site {
  readonly cluster: Cluster;
  readonly directory: string;
  atClose(cleanUp: () => unknown): void;
}

export async function watchAlerts(site: Site): Promise<ReadAlerts> {
  const program = findProgram("prometheus");
  if (program === null) throw new Error("not installed: prometheus");
  const targets = site.cluster.nodes.map(({ http }) => `${http.host}:${http.port}`);
  const config = {
    global: { scrape_interval: "5s", evaluation_interval: "5s" },
    rule_files: [join(repositoryRoot(), "docker", "alerts.yml")],
    scrape_configs: [{ job_name: "jangada", static_configs: [{ targets }] }],
  };
  const file = join(site.directory, "prometheus.yml");
  writeFileSync(file, JSON.stringify(config));
  const address = { host: "127.0.0.1", port: await freePort() };
  const child = await Child.start(program, [
    `--config.file=${file}`,
    `--storage.tsdb.path=${join(site.directory, "prometheus")}`,
    `--web.listen-address=${address.host}:${address.port}`,
  ]);
  site.atClose(() => child.stop("SIGKILL"));
  const query = async (expression: string): Promise<{ metric: { alertname: string } }[] | null> => {
    const response = await askOnce(
      address,
      "GET",
      `/api/v1/query?query=${encodeURIComponent(expression)}`,
    ).catch(() => null);
    return response?.status === 200 ? JSON.parse(response.body).data.result : null;
  };
  return async () => {
    // Check that every member was scraped. Otherwise a Prometheus that reaches no node would make the cluster look healthy.
    if ((await query("max_over_time(up[1h]) == 1"))?.length !== targets.length) return null;
    return (await query('ALERTS{alertstate="firing"}'))?.map(({ metric }) => metric.alertname) ?? null;
  };
}
