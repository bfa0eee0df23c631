// Runs the npm package oidc-provider on loopback: node oidc_provider.mjs PACKAGE_DIR PORT REDIRECT_URI SECRET.
// It has its own sign-in page, because the package's page loads a font from the internet.
import { createServer } from "node:http";
import { pathToFileURL } from "node:url";

const [packageDir, port, redirectUri, secret] = process.argv.slice(2);
const { Provider } = await import(pathToFileURL(`${packageDir}/lib/index.js`));
const provider = new Provider(`http://localhost:${port}`, {
  clients: [{ client_id: "elpis", client_secret: secret, redirect_uris: [redirectUri] }],
  claims: { openid: ["sub"], profile: ["preferred_username", "name", "groups"], email: ["email"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, preferred_username: "ana", name: "Ana López", groups: ["ops"] }),
  }),
});

async function interact(request, response) {
  if (request.method === "GET") {
    response.setHeader("content-type", "text/html");
    return response.end('<form method="post"><button id="submit_button">Continue as Ana</button></form>');
  }
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId: "id-1", clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId: "id-1" }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

const handle = provider.callback();
createServer((request, response) => (request.url.startsWith("/interaction/") ? interact : handle)(request, response))
  .listen(Number(port), "127.0.0.1");
