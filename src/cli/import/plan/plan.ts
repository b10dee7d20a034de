/** Plans how each line of mosquitto.conf is imported. Planning reads files but changes nothing. */

import { type AccessChange, ANONYMOUS, type CertificateId, EVERYONE } from "../../../base/access/model.ts";
import { ConfigError } from "../../../base/errors.ts";
import { loadConfig } from "../../../config/config.ts";
import type { ServeConfig } from "../../../config/serve-config.ts";
import type { Imported } from "../../../services/security/mosquitto-files.ts";
import type { Verdict } from "../conf/line.ts";
import type { Conf } from "../conf/read-conf.ts";
import { type AuthPlan, planAuth } from "./auth.ts";
import { type PlannedBridge, planBridges } from "./bridges.ts";
import { Draft, type SettingValue } from "./draft.ts";
import { planLimits } from "./limits.ts";
import { type Listener, planListeners } from "./listeners.ts";
import { planLocalClients } from "./local-clients.ts";
import { addDefaultVerdict } from "./other-options.ts";
import { planRevocations } from "./revocations.ts";
import { checkRules } from "./rules.ts";

export interface Plan {
  readonly conf: Conf;
  readonly settings: ReadonlyMap<string, SettingValue>;
  readonly remarks: readonly Verdict[];
  readonly listeners: readonly Listener[];
  readonly auth: AuthPlan;
  /**
   * The users and grants to import, or `undefined` if the node needs no users or a password or ACL
   * file is malformed.
   */
  readonly rules: Imported | undefined;
  /** The client certificates that are in the CRLs. */
  readonly revoked: readonly CertificateId[];
  readonly bridges: readonly PlannedBridge[];
}

export function planOf(conf: Conf, dataDir: string): Plan {
  const draft = new Draft();
  draft.set("data-dir", dataDir);
  const listeners = planListeners(conf, draft);
  const auth = planAuth(conf, listeners, draft);
  const revoked = planRevocations(conf, listeners, draft);
  planLocalClients(conf, listeners, auth, draft);
  planLimits(conf, listeners, draft);
  const bridges = planBridges(conf);
  const rules = checkRules(auth);
  const isForAnonymous = (one: AccessChange): boolean =>
    one.op === "grant" && [ANONYMOUS, EVERYONE].includes(one.to);
  if (auth.isAnonymous && rules?.changes.some(isForAnonymous) === false)
    draft.addVerdict(
      undefined,
      "differs",
      "clients without a name may use no topic, so the node refuses their connections; jangada grant @anonymous lets them in",
    );
  for (const line of conf.lines) if (!line.hasVerdict) addDefaultVerdict(line);
  const plan = {
    conf,
    settings: draft.settings,
    remarks: draft.remarks,
    listeners,
    auth,
    rules,
    revoked,
    bridges,
  };
  try {
    if (errorCount(plan) === 0)
      parseServeConfig(JSON.stringify(Object.fromEntries(draft.settings)), "the new settings");
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    draft.addVerdict(
      undefined,
      "failed",
      `${error.message.replace(/^file "[^"]*",? ?/, "")}; correct the line that it comes from`,
    );
  }
  return plan;
}

/** Parses the text of a settings file as `jangada serve` would. Throws `ConfigError` if it is invalid. */
export function parseServeConfig(text: string, path: string): ServeConfig {
  return loadConfig({ argv: ["--config", path], environment: {}, readFile: () => text }) as ServeConfig;
}

export function errorCount({ conf, remarks }: Plan): number {
  return [...conf.lines.flatMap(({ verdicts }) => verdicts), ...remarks].filter(
    ({ kind }) => kind === "failed",
  ).length;
}
