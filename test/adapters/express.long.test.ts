import { once } from 'node:events';
import express from 'express';
import session from 'express-session';
import { describe, onTestFinished } from 'vitest';
import { describeSessionRules } from './session-rules.ts';

describe.each([false, true])('with resave: %s', (resave) => {
  describeSessionRules({
    savesEveryRequest: resave,
    async serve(store, cookie, handlers) {
      const app = express();
      app.use(session({ store, cookie, resave, secret: 'test', saveUninitialized: false, rolling: true }));
      app.get('/:index', async (request, response) => {
        response.send(String(await handlers[Number(request.params.index)]?.(request.session)));
      });
      const server = app.listen(0, '127.0.0.1');
      onTestFinished(() => void server.close().closeAllConnections());
      await once(server, 'listening');
      return server;
    },
  });
});
