export interface Server {
  /** URL of the Kinesis API. */
  endpoint: string;
  /** For the constructor of an AWS client: `new KinesisClient(server.clientOptions)`. */
  clientOptions: {
    endpoint: string;
    region: string;
    credentials: { accessKeyId: string; secretAccessKey: string };
  };
  /** The environment variables with which every AWS SDK uses this server for Kinesis, DynamoDB, CloudWatch and STS. */
  environment: Record<string, string>;
  /** Stop the server and delete its data. */
  stop(): Promise<void>;
}

export interface Options {
  /** Flags of `anabranch standalone`. The defaults are `--no-limits` and, without `--credentials`, `--allow-anonymous`. */
  flags?: string[];
  /** With `--credentials`: the access key for `clientOptions` and `environment`. */
  accessKeyId?: string;
  secretAccessKey?: string;
  /** How long to wait for the server, in milliseconds. The default is 30,000. */
  startTimeout?: number;
}

/** Start a server on a free port, with its data in a temporary directory, and wait until it is ready. */
export function startServer(options?: Options): Promise<Server>;

/** The path of the program `anabranch`. */
export function program(): string;
