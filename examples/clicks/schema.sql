CREATE TABLE clicks (session_id text, event text, timestamp timestamp, platform text, step int);
