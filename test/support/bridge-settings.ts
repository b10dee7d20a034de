/** Bridge settings in which everything but the URL has its default value. */
import {
  type BridgeSettings,
  OPTIONAL_DEFAULTS,
} from "../../src/services/consumers/bridge/bridge-settings.ts";

export function bridgeSettings(more: Partial<BridgeSettings> = {}): BridgeSettings {
  return {
    url: "mqtt://hub.example",
    fallbacks: [],
    prefix: "",
    localPrefix: "",
    in: [],
    mappings: [],
    formerIn: [],
    clientId: "bridge",
    username: "",
    password: "",
    ca: "",
    cert: "",
    key: "",
    verifyHostname: true,
    alpn: "",
    protocol: "auto",
    keepAliveSeconds: 30,
    ...OPTIONAL_DEFAULTS,
    ...more,
  };
}
