import { defineConfig } from 'vite';

export default defineConfig({
  base: '/console/',
  build: { target: 'es2022', modulePreload: { polyfill: false } },
  // `npm run dev` shows the sources with the data of a running server.
  server: { proxy: { '/console/api': process.env.ANABRANCH_ADMIN ?? 'http://127.0.0.1:9567' } },
});
