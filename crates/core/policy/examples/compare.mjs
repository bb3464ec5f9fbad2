// Holds our decisions against those of another evaluator, @cloud-copilot/iam-simulate, which knows
// the policies of KMS keys. Fails if a difference has no known reason. From the top of the checkout:
//
//   npm install --prefix target/compare @cloud-copilot/iam-simulate@0.1.173
//   cp crates/core/policy/examples/compare.mjs target/compare/
//   cargo run -p strongroom-policy --example cases -- 50000 1 | node target/compare/compare.mjs
//
// The numbers are those of the cases and of their seed. The package has the licence AGPL-3.0, so it
// stays a process of its own, and no part of the product.
import { createInterface } from 'node:readline'
import { runSimulation } from '@cloud-copilot/iam-simulate'

const SEVERAL = ['kms:EncryptionContextKeys']

// Differences that are known: what the case has, and why we decide otherwise.
const REASONS = [
  {
    reason: 'a key policy that names the session itself, or everyone, is not limited by a session policy',
    explains: (test, found) =>
      test.decision === 'Allowed' &&
      found === 'ImplicitlyDenied' &&
      test.session &&
      statements(test.keyPolicy).some(
        (one) => one.Effect === 'Allow' && principals(one).some((who) => [test.caller, '*'].includes(who))
      )
  },
  {
    reason: 'NotPrincipal spares only a caller of whom it lists the account, the role and the session',
    explains: (test) =>
      test.decision === 'ExplicitlyDenied' && statements(test.keyPolicy).some((one) => one.NotPrincipal)
  },
  {
    reason: 'ForAnyValue with IfExists is true if the request has no such key',
    explains: (test) =>
      !test.values['kms:EncryptionContextKeys'] && conditions(test, /^ForAnyValue:.*IfExists$/).length
  },
  {
    reason: 'an address of IPv6 is not in a network of IPv4, so NotIpAddress is true',
    explains: (test) =>
      test.values['aws:SourceIp']?.[0].includes(':') &&
      conditions(test, /^NotIpAddress/).some(([, value]) => !String(value).includes(':'))
  },
  {
    reason: 'a Deny applies if it compares with a variable that has no value, and is negated',
    explains: (test) =>
      test.decision === 'ExplicitlyDenied' &&
      !test.values['aws:PrincipalTag/team'] &&
      conditions(test, /^(For\w+:)?StringNot/).some(([, value]) => value === '${aws:PrincipalTag/team}')
  }
]

const principals = (statement) => [statement.Principal?.AWS ?? statement.Principal].flat()
const statements = (document) => [document?.Statement ?? []].flat()

function conditions(test, operator) {
  const documents = [...test.identity, test.boundary, test.session, test.keyPolicy]
  return documents
    .flatMap(statements)
    .flatMap((one) => Object.entries(one.Condition ?? {}))
    .filter(([name]) => operator.test(name))
    .flatMap(([, keys]) => Object.entries(keys))
}

async function theirs(test) {
  const documents = (list) => list.map((policy, index) => ({ name: String(index), policy }))
  const values = Object.entries(test.values).map(([key, all]) => {
    return [key, SEVERAL.includes(key) ? all : all[0]]
  })
  const response = await runSimulation(
    {
      request: {
        principal: test.caller,
        action: test.action,
        resource: { resource: test.resource, accountId: test.resource.split(':')[4] },
        contextVariables: Object.fromEntries(values)
      },
      sessionPolicy: test.session ?? undefined,
      identityPolicies: documents(test.identity),
      permissionBoundaryPolicies: test.boundary ? documents([test.boundary]) : undefined,
      serviceControlPolicies: [],
      resourceControlPolicies: [],
      resourcePolicy: test.keyPolicy
    },
    {}
  )
  if (response.resultType === 'error') {
    return JSON.stringify(response.errors)
  }
  const ignored = response.result?.ignoredContextKeys ?? []
  return ignored.length ? `ignores ${ignored}` : response.overallResult
}

let [same, unexplained] = [0, 0]
const counts = new Map(REASONS.map(({ reason }) => [reason, 0]))
for await (const line of createInterface({ input: process.stdin })) {
  // It drops the keys of encryption contexts. To a condition, they are like tags.
  const test = JSON.parse(line.replaceAll('kms:EncryptionContext:', 'aws:PrincipalTag/'))
  const found = await theirs(test)
  const known = REASONS.find(({ explains }) => explains(test, found))
  if (found === test.decision) {
    same += 1
  } else if (known) {
    counts.set(known.reason, counts.get(known.reason) + 1)
  } else {
    unexplained += 1
    console.log(`ours: ${test.decision}; theirs: ${found}\n${JSON.stringify(test, null, 1)}`)
  }
}
console.log(`${same} decisions are the same, ${unexplained} differ without a known reason`)
counts.forEach((count, reason) => console.log(`${count} differ: ${reason}`))
process.exitCode = unexplained || !same ? 1 : 0
