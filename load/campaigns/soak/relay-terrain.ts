/** The former name of `ProxyNetwork`. */
export { ProxyNetwork as RelayTerrain } from "../../lib/proxy-network.js";
