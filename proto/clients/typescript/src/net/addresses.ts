// Tracks where each address comes from, so that errors name the setting to correct.

import { amend, type FlotillaError } from "../errors.js";

export interface NodeAddress {
  nodeId: number;
  endpoint: string;
}

export class Addresses {
  advertised: NodeAddress[] = [];
  readonly #reached = new Set<string>();

  constructor(private readonly given: readonly string[]) {}

  markReached(endpoint: string): void {
    this.#reached.add(endpoint);
  }

  /** Adds the origin of `endpoint` to the error of a call that no node has responded to. */
  explain(error: FlotillaError, endpoint: string): FlotillaError {
    const node = this.advertised.find((address) => address.endpoint === endpoint);
    if (!node || this.given.includes(endpoint)) return error;
    const origin = `node ${node.nodeId} advertises this address in advertise.client or initial_nodes.client`;
    const remedy = this.#reached.has(endpoint)
      ? ""
      : "; if only your endpoints are reachable, as with a forwarded port, connect with forward: true";
    return amend(error, {
      message: `${error.message}; ${origin}${remedy}`,
      metadata: { ...error.metadata, address: endpoint, advertised_by: String(node.nodeId) },
    });
  }
}
