/**
 * Creates a node's login service from either the embedding program's `authenticate` function or
 * `--login-url`.
 */

import { ConfigError } from "../../../base/errors.js";
import { authenticationLimits } from "../../../base/limits/limits.js";
import { systemClock } from "../../../base/runtime/clock.js";
import { givenMemory } from "../../../base/runtime/given-memory.js";
import type { ServeConfig } from "../../../config/serve-config.js";
import type { Authenticate } from "../login-question.js";
import type { LoginServiceClientOptions } from "./client.js";
import { LoginService } from "./login-service.js";
import { LoginUrl } from "./login-url.js";

export type ServiceSource = Pick<LoginUrl, "warnings" | "close"> & Pick<LoginServiceClientOptions, "ask">;

/**
 * Returns the configured login service without connecting to it, or `null` if there is none. Throws
 * `ConfigError` if the settings are invalid.
 */
export function configuredLoginService(
  config: ServeConfig,
  authenticate?: Authenticate,
): ServiceSource | null {
  const { loginUrl, edgeOf, clusterSecretFile } = config;
  if (loginUrl !== null && authenticate !== undefined)
    throw new ConfigError("a node has one login service: give either authenticate or --login-url");
  if (loginUrl === null && authenticate === undefined) return null;
  if (edgeOf.length > 0 && clusterSecretFile === null)
    throw new ConfigError(
      "with a login service, the cluster requires authentication and accepts only edges that have its secret: give the members and this edge --cluster-secret-file",
    );
  if (authenticate !== undefined) return { ask: authenticate, warnings: [], close: () => undefined };
  return loginUrl === null ? null : new LoginUrl(loginUrl, config, systemClock.nowMs());
}

export function serviceOf(
  { ask }: ServiceSource,
  { loginTimeoutMs, loginCacheMs, loginConcurrency }: ServeConfig,
  { clock, logger }: Pick<LoginServiceClientOptions, "clock" | "logger">,
): LoginService {
  return new LoginService({
    ask,
    clock,
    logger,
    timeoutMs: loginTimeoutMs,
    cacheMs: loginCacheMs,
    openMax: loginConcurrency,
    cacheBytesMax: Math.min(authenticationLimits.responseCacheBytesMax, givenMemory().heapBytes / 32),
  });
}
