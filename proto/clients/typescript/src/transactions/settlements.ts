// Adds the settlements of jobs to a transaction.

import { amend, describe, type FlotillaError, invalid, PermissionDeniedError, unavailable } from "../errors.js";
import { SettleRequest_Outcome } from "../generated/flotilla/v1/queue_pb.js";
import { Transactions } from "../generated/flotilla/v1/transactions_pb.js";
import { fromWire } from "../net/status.js";
import type { Transport } from "../net/transport.js";
import { type Job } from "../queue/job.js";
import { type Claim, type Settlement, SETTLEMENTS_PER_REQUEST, toWire } from "../queue/settlement.js";
import { isFatal, mayRepeat } from "./coordinator.js";
import type { Scope } from "./scope.js";

const { RELEASE, RETRY } = SettleRequest_Outcome;

/** Resolves when all settlements are accepted, or when the transaction has failed and the others are withdrawn. */
export async function addSettlements(
  transport: Transport,
  scope: Scope,
  jobs: readonly Job[],
  settlement: Settlement,
): Promise<void> {
  const unaccepted = new Map<Claim, Job>();
  try {
    for (const job of jobs) {
      const claim = job.claim();
      unaccepted.set(claim, job);
      // There, its delivery ID could identify another record.
      if (claim.clusterId !== transport.settings.clusterId) {
        throw invalid(`job ${job.address} is from another cluster: settle it after the commit`);
      }
    }
    for (const { group } of unaccepted.keys()) {
      const claims = [...unaccepted.keys()].filter((claim) => claim.group === group).slice(0, SETTLEMENTS_PER_REQUEST);
      const errors = await send(transport, scope, group, claims, settlement);
      for (const [index, claim] of claims.entries()) {
        const [error, job] = [errors[index], unaccepted.get(claim)];
        if (error && job) {
          scope.fail(amend(error, { message: `job ${job.address}: ${error.message}` }));
        } else {
          unaccepted.delete(claim);
          claim.accept();
          scope.claims.push(claim);
        }
      }
    }
  } catch (error) {
    scope.fail(amend(error));
  }
  const { failure } = scope;
  if (failure) for (const claim of unaccepted.keys()) claim.withdraw(withdrawal(settlement, failure));
}

/** The retries have the same settlements, because the coordinator identifies the request by them. */
async function send(transport: Transport, scope: Scope, groupId: string, claims: Claim[], settlement: Settlement) {
  const settlements = claims.map(({ deliveryId }) => toWire(deliveryId, settlement));
  scope.touch();
  const { results } = await transport.callAny(
    `settle jobs of group ${groupId} in a transaction`,
    Transactions.method.addToTransaction,
    { transaction: scope.identity, item: { case: "settlements", value: { groupId, settlements } } },
    { signal: scope.signal, shouldRetry: mayRepeat },
  );
  if (results.length !== claims.length) throw unavailable("the results do not match the settlements", true);
  return results.map(({ error }) => error && fromWire(error));
}

/** If the settlement has reached the transaction after all, the leader rejects this one, and the abort returns the job. */
function withdrawal({ outcome }: Settlement, cause: FlotillaError): Settlement {
  // A fenced or misconfigured producer must not use up the attempts of valid jobs.
  if (outcome === RELEASE || isFatal(cause) || cause instanceof PermissionDeniedError) return { outcome: RELEASE };
  return { outcome: RETRY, reason: `transaction failed: ${describe(cause)}` };
}
