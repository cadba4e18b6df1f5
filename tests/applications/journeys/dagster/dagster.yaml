storage:
  postgres:
    postgres_url: {env: SQLALCHEMY_URL}
telemetry: {enabled: false}
