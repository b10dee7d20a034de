/**
 * Creates a node's login service from either the embedding program's `authenticate` function or
 * `--login-url`.
 */

import { ConfigError } from "../../../base/errors.ts";
import { authenticationLimits } from "../../../base/limits/limits.ts";
import { systemClock } from "../../../base/runtime/clock.ts";
import { givenMemory } from "../../../base/runtime/given-memory.ts";
import type { ServeConfig } from "../../../config/serve-config.ts";
import type { Authenticate } from "../login-question.ts";
import type { LoginServiceClientOptions } from "./client.ts";
import { LoginService } from "./login-service.ts";
import { LoginUrl } from "./login-url.ts";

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
