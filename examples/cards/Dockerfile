FROM public.ecr.aws/lambda/python:3.12
COPY requirements.txt ./
RUN pip install --no-cache-dir --requirement requirements.txt
COPY app.py payments.py ./
RUN python payments.py history > history.json
CMD ["app.handler"]
